# The relay as a container. The build context is its package, unpacked: see docs/guides/relay.md.
# Any base with glibc 2.28 or newer, sh and install will do.
ARG BASE=debian:12-slim
FROM ${BASE}
COPY usr/bin/qb-relay /usr/bin/qb-relay
COPY usr/share/qb-relay /usr/share/qb-relay
# A new volume gets the owner and mode of this directory.
RUN install -d -m 0700 -o 65532 -g 65532 /var/lib/qb-relay
USER 65532:65532
VOLUME /var/lib/qb-relay
ENTRYPOINT ["/usr/bin/qb-relay"]
CMD ["--config", "/etc/qb/relay.toml", "--log-format", "json"]
