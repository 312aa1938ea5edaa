# The image of one RaftMQ node. Build it from the root of the repository:
#
#   docker build -f deploy/Dockerfile -t raftmq .

# The compiler and the system of a release. The hosted tests run in this image, too (.ci/in-container).
FROM rust:1.100-bookworm AS rust
WORKDIR /src

# What the dependencies need to be compiled, and nothing else: manifests, the lock file, and an empty
# program in the place of every target. A change of our own sources changes nothing here, so the
# layers of the stage after this one stay in the cache.
FROM rust AS manifests
COPY . .
RUN find . -name '*.rs' \
      ! -path '*/src/lib.rs' ! -path '*/src/main.rs' ! -path '*/src/bin/*' ! -name build.rs \
      ! -path '*/tests/*' ! -path '*/benches/*' ! -path '*/examples/*' -delete \
 && find . -name '*.rs' | while read -r file; do echo 'fn main() {}' >"$file"; done \
 && find . -type f ! -name '*.rs' ! -name Cargo.toml ! -name Cargo.lock -delete \
 && find . -type d -empty -delete

FROM rust AS build
# `dist` gives the fastest program. `release` builds sooner, and `unoptimized` is for tests.
ARG CARGO_PROFILE=dist
COPY --from=manifests /src .
RUN cargo build --locked --profile "$CARGO_PROFILE" -p raftmq
COPY . .
# `raftmq init` embeds files of deploy/ through links, which a checkout on Windows lacks.
RUN rm -r broker/src/init/deploy && ln -s ../../../deploy broker/src/init/deploy
# The sources are older than the empty programs above; cargo goes by the time of a file. Symbols stay
# in the binary, so that a backtrace has names; line tables, most of its size, do not.
RUN find . -path ./target -prune -o -type f -exec touch {} + \
 && cargo build --locked --profile "$CARGO_PROFILE" -p raftmq \
 && install -D target/*/raftmq /out/raftmq \
 && strip --strip-debug /out/raftmq

# Debian 12 stays: its C library is the oldest on which the released packages run.
FROM debian:bookworm-slim
RUN groupadd --system --gid 1883 raftmq \
 && useradd --system --uid 1883 --gid raftmq --home-dir /var/lib/raftmq --no-create-home --shell /usr/sbin/nologin raftmq \
 && install -d -o raftmq -g raftmq -m 0750 /var/lib/raftmq
COPY --from=build /out/raftmq /usr/local/bin/raftmq
# Bridges, web hooks and login servers verify their servers with these authorities.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY LICENSE-* /usr/share/doc/raftmq/
USER raftmq
WORKDIR /var/lib/raftmq
# A named volume takes over owner and mode of this folder when it is first mounted.
VOLUME /var/lib/raftmq
ENV RAFTMQ_NODE_DATA_DIR=/var/lib/raftmq
# The node then reads /etc/raftmq/raftmq.toml if it is mounted, and the doctor names the commands of Docker or Kubernetes.
ENV RAFTMQ_PLATFORM=container
# MQTT, HTTP, and the RPC between nodes.
EXPOSE 1883 6060 5363
# The program is process 1: it handles SIGTERM itself, disconnects its clients and hands over leadership.
STOPSIGNAL SIGTERM
# It knows from the container's environment where the node listens and whether it speaks TLS.
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s --retries=3 CMD ["raftmq", "health"]
ENTRYPOINT ["raftmq"]
CMD ["run"]
