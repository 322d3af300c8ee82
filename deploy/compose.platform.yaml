# The whole platform for development: docker compose -f deploy/compose.platform.yaml up --wait
# The console is at http://localhost:8080. Nothing requires authentication, so ports are published on loopback only.
name: odradek

x-service: &service
  image: odradek
  # The kafka service builds this image. A registry's image of the same name would be someone else's.
  pull_policy: never
  restart: unless-stopped
  depends_on:
    kafka: {condition: service_healthy}

# The image has no curl. The argument is the service's port.
x-readyz: &readyz |
  import http.client, sys
  connection = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]))
  connection.request("GET", "/readyz")
  response = connection.getresponse()
  print(response.read().decode())
  sys.exit(response.status != 200)
x-healthcheck: &healthcheck {interval: 5s, timeout: 5s, start_period: 1m}

services:
  kafka:
    extends: {file: compose.yaml, service: kafka}
    environment:
      KAFKA_CONFLUENT_SCHEMA_REGISTRY_URL: http://registry:8081

  registry:
    <<: *service
    command: odradek registry -b kafka:19092 --host 0.0.0.0 --port 8081 --advertised-host registry
    ports: [127.0.0.1:8081:8081]
    healthcheck:
      <<: *healthcheck
      test: [CMD, python, -c, *readyz, "8081"]

  connect:
    <<: *service
    command: >-
      odradek connect run -b kafka:19092 --host 0.0.0.0 --port 8083 --set rest.advertised.host.name=connect
      --set schema.registry.url=http://registry:8081
    ports: [127.0.0.1:8083:8083]
    healthcheck:
      <<: *healthcheck
      test: [CMD, python, -c, *readyz, "8083"]

  sql:
    <<: *service
    command: >-
      odradek sql serve -b kafka:19092 --host 0.0.0.0 --port 8088 --advertised-host sql --state-dir /var/lib/odradek/sql
      --registry http://registry:8081 --connect http://connect:8083
    ports: [127.0.0.1:8088:8088]
    volumes:
      - sql-state:/var/lib/odradek
    healthcheck:
      <<: *healthcheck
      test: [CMD, python, -c, *readyz, "8088"]

  console:
    <<: *service
    command: >-
      odradek console -b kafka:19092 --host 0.0.0.0 --port 8080 --allow-anonymous --allowed-host localhost
      --registry http://registry:8081 --connect http://connect:8083 --sql http://sql:8088
    ports: [127.0.0.1:8080:8080]
    healthcheck:
      <<: *healthcheck
      test: [CMD, python, -c, *readyz, "8080"]

  rest:
    <<: *service
    command: odradek rest -b kafka:19092 --host 0.0.0.0 --port 8082 --allow-anonymous --allowed-host rest --registry http://registry:8081
    ports: [127.0.0.1:8082:8082]
    healthcheck:
      <<: *healthcheck
      test: [CMD, python, -c, *readyz, "8082"]

volumes:
  data:
  sql-state:
