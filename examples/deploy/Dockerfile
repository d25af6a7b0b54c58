# Container images, built from the source for the architecture of the machine.
#
#   docker build -f examples/deploy/Dockerfile --target lictor -t lictor .    servers, sidecars, and all commands
#   docker build -f examples/deploy/Dockerfile --target hello -t hello .      the example service and its client
#
# The first image is compatible with Consul's official image: it has the same commands, variables and directories
# (cli/src/linux_parts/container.rs). For images from existing binaries see examples/multi-dc/Dockerfile.

FROM rust:1.100-bookworm AS build
RUN apt-get update -q && apt-get install -q -y --no-install-recommends busybox-static ca-certificates python3
WORKDIR /source
COPY . .
# `release` builds sooner. `dist` makes smaller and faster programs.
ARG PROFILE=dist
# The images have no shared libraries. With --target, the flag does not apply to the macros and build scripts.
ENV RUSTFLAGS="-C target-feature=+crt-static"
RUN platform=$(rustc --print host-tuple) \
 && cargo build --profile "$PROFILE" --locked --target "$platform" -p lictor -p hello -p hello-client \
 && examples/deploy/image.sh /image "target/$platform/$PROFILE/lictor" \
 && mkdir /examples \
 && cp "target/$platform/$PROFILE/hello" "target/$platform/$PROFILE/hello-client" LICENSE-* /examples/ \
 && python3 examples/deploy/notices.py --target "$platform" --libc libc6-dev hello hello-client >/examples/THIRD-PARTY-NOTICES

FROM scratch AS hello
COPY --from=build /examples /
USER 65532:65532
ENTRYPOINT ["/hello"]

FROM scratch AS lictor
COPY --from=build /image /
VOLUME /consul/data
# Gossip, RPC, HTTP, DNS, and gRPC for applications.
EXPOSE 8300 8301 8301/udp 8302 8302/udp 8500 8502 8600 8600/udp
# The program under the name of Consul's entry script. Started as root, it drops to an unprivileged user.
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["agent", "-dev", "-client", "0.0.0.0"]
