# From the root of the repository: docker build -f clusterd/package/Dockerfile -t clusterd .
ARG BUILD_IMAGE=docker.io/library/rust:1.100-slim-trixie
ARG RUNTIME_IMAGE=docker.io/library/debian:trixie-slim

FROM ${BUILD_IMAGE} AS build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make pkg-config libssl-dev
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist -p clusterd --features connectors && strip target/dist/clusterd

FROM ${RUNTIME_IMAGE}
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libssl3t64 && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --home-dir /data --create-home clusterd
COPY --from=build /src/target/dist/clusterd /usr/local/bin/clusterd
USER 10001
VOLUME /data
ENV CLUSTERD_DATA_DIR=/data/clusterd
EXPOSE 6875/tcp 6876/tcp 2100/udp
ENTRYPOINT ["clusterd"]
