apiVersion: v2
name: odradek
description: An Odradek cluster, a Kafka-compatible broker with a KRaft quorum
type: application
version: 0.3.0
appVersion: "0.3.0"
# Node ids come from the pod index label and from StatefulSet start ordinals.
kubeVersion: ">=1.28.0-0"
