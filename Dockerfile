# Builds the image with `docker build -t odradek .`; see docs/deployment.md.
ARG PYTHON_VERSION=3.14

# This stage has the C compiler that mypyc needs.
FROM python:${PYTHON_VERSION}-trixie AS build
ARG EXTRAS=all
ARG ODRADEK_PURE=0
WORKDIR /source
COPY pyproject.toml constraints.txt setup.py README.md LICENSE NOTICE ./
COPY src ./src
# The build has no git history. Pass `--build-arg COMMIT=$(git rev-parse HEAD)` for `odradek version -v`.
ARG COMMIT=
RUN [ -z "$COMMIT" ] || echo "$COMMIT" >src/odradek/commit.txt
RUN python -m venv /opt/odradek \
    && /opt/odradek/bin/pip install --no-cache-dir --constraint constraints.txt pip \
    && ODRADEK_REQUIRE_COMPILED=$((1 - ODRADEK_PURE)) /opt/odradek/bin/pip install --no-cache-dir \
        --constraint constraints.txt --build-constraint constraints.txt ".[${EXTRAS}]" \
    && /opt/odradek/bin/odradek kafka-scripts --into /opt/odradek/kafka/bin \
    && for script in /opt/odradek/kafka/bin/*.sh; do cp "$script" "${script%.sh}"; done

FROM python:${PYTHON_VERSION}-slim-trixie
LABEL org.opencontainers.image.title="Odradek" \
      org.opencontainers.image.description="A Kafka platform in Python" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /opt/odradek /opt/odradek
# The paths are those of the apache/kafka, Confluent and Bitnami images, so that existing volumes and health checks keep working.
# Group 0 can write the data directories, which allows any user id.
RUN useradd --uid 1000 --gid 0 --home-dir /var/lib/odradek --no-create-home odradek \
    && install -d -o 1000 -g 0 -m 0770 /var/lib/odradek /var/lib/kafka /var/lib/kafka/data /bitnami/kafka /bitnami/kafka/data \
        /tmp/kafka-logs /tmp/kraft-combined-logs \
    && install -d /etc/kafka/secrets /mnt/shared/config /opt/bitnami/kafka \
    && ln -s /opt/odradek/kafka /opt/kafka \
    && ln -s /opt/odradek/kafka/bin /opt/bitnami/kafka/bin
ENV PATH=/opt/odradek/bin:/opt/odradek/kafka/bin:$PATH \
    HOME=/var/lib/odradek
USER 1000:0
WORKDIR /var/lib/odradek
VOLUME /var/lib/kafka/data
EXPOSE 9092
# A command without the health port, such as a registry, has no probe to check.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
    CMD ["python", "-c", "import urllib.request as r; '9405' in open('/proc/1/cmdline').read() and r.build_opener(r.ProxyHandler({})).open('http://127.0.0.1:9405/readyz')"]
CMD ["odradek", "start", "--from-env", "--health-port", "9405"]
