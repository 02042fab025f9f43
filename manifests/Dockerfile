# Herald's image, on any machine with Docker or Podman, for that machine's processor:
#
#   docker build -f manifests/Dockerfile -t herald:latest .
#
# testbed/image makes the same without Docker, with the commit in the version and a list of what is in it.
FROM rust:1.95-bookworm AS build
WORKDIR /herald
COPY testbed/lib/packages.sh testbed/lib/toolchain.sh testbed/lib/
RUN testbed/lib/toolchain.sh && \
    bash -c '. testbed/lib/packages.sh && install_packages musl-tools' && \
    rustup target add "$(uname -m)-unknown-linux-musl"
COPY . .
RUN cargo build --release --locked --target "$(uname -m)-unknown-linux-musl" --bin herald && \
    install -D "target/$(uname -m)-unknown-linux-musl/release/herald" /image/herald

FROM scratch
COPY --from=build /image/ /
ENV PATH=/
ENTRYPOINT ["/herald"]
