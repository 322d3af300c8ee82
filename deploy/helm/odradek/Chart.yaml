apiVersion: v2
name: odradek
description: A Kafka-compatible cluster with a schema registry, Connect, SQL, a REST proxy, a console and a mirror
type: application
version: 0.8.0
appVersion: "0.8.0"
# Node ids come from the pod index label and from StatefulSet start ordinals.
kubeVersion: ">=1.28.0-0"
