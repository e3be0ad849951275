# The image of "ostraka server". docs/start/container.md describes its use.

# The image gets the Node and the libraries of the first. The second must be the same Debian release, or a later one.
ARG NODE_IMAGE=node:26-bookworm-slim
ARG BASE_IMAGE=debian:bookworm-slim

FROM ${NODE_IMAGE} AS build
WORKDIR /source
COPY . .
# The tests are not copied, but the build looks into their folder. The package is unpacked at once, so it is not compressed.
RUN mkdir test && DPKG_DEB_COMPRESSOR_TYPE=none npm run package -- --only deb --out /package

# "--build-context package=DIR" replaces this stage with a package that is already built.
FROM scratch AS package
COPY --from=build /package /

FROM ${BASE_IMAGE}
RUN --mount=type=bind,from=package,target=/mnt \
  apt-get update -q && \
  DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
    ca-certificates tzdata openssh-client libnss-wrapper /mnt/ostraka_*.deb && \
  apt-get clean && rm -rf /var/lib/apt/lists/* /var/cache/debconf/*-old /var/lib/dpkg/*-old

# A new named volume gets the owner and the mode of its mount point, and must be writable for any uid. There is no VOLUME, because an
# anonymous volume would stand in for one that was forgotten.
RUN useradd --uid 1000 --user-group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin ostraka && \
  install -d -o 1000 -g 1000 -m 777 /data /data1 /data2 /data3 /data4 /data5 /data6

# Backups run ssh. The home directory depends on the uid and the runtime, so ssh takes its files from a fixed place.
RUN printf '%s\n' 'Include /ssh/config' 'IdentityFile /ssh/id_ed25519' 'UserKnownHostsFile /ssh/known_hosts' 'UpdateHostKeys no' \
  >/etc/ssh/ssh_config.d/ostraka.conf
COPY --chmod=755 src/packaging/container-ssh.sh /usr/local/bin/ssh

# /dev/shm is the only other place that a container with a read-only root can write. The server keeps its state on the volumes.
ENV OSTRAKA_LISTEN=:9000 \
  OSTRAKA_CONSOLE=:9001 \
  OSTRAKA_CONFIG_DIR=/dev/shm/ostraka/config \
  OSTRAKA_RUN_DIR=/dev/shm/ostraka/run \
  container=oci
USER 1000:1000
EXPOSE 9000 9001
HEALTHCHECK --interval=30s --timeout=20s --start-period=5m CMD ["ostraka", "server-health"]
ENTRYPOINT ["ostraka"]
CMD ["server", "/data"]
