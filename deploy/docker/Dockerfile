# The agent in a container, beside the engine whose containers it runs. Build it in the folder that `cargo xtask dist`
# makes (target/dist/remuda-VERSION-ARCH):
#
#   docker build -t localhost/remuda:0.3.0 -f deploy/docker/Dockerfile target/dist/remuda-VERSION-ARCH
#
# docs/guides/operate/run-in-a-container.md says how to run it and what it needs of its host.
FROM debian:bookworm-slim

# nft writes the one table for traffic to the outside, iptables one rule into Docker's own chain where that is.
# rsync, restic and ssh move and back up volumes. A base that has nft and iptables needs no network.
RUN command -v nft && command -v iptables || { apt-get update \
    && apt-get install -y --no-install-recommends nftables iptables git ca-certificates tzdata \
        rsync restic openssh-client \
    && rm -rf /var/lib/apt/lists/*; }

COPY remuda /usr/local/bin/remuda

# Told to end, the agent leaves containers and dataplane as they are: the next one adopts them.
STOPSIGNAL SIGTERM
# No process outlives the agent here, so its floating addresses must not expire.
ENV REMUDA_IN_CONTAINER=1
VOLUME /var/lib/remuda
# Shown by `docker ps`; nothing is restarted because of it.
HEALTHCHECK --interval=30s --timeout=10s --start-period=60s CMD ["remuda", "doctor", "--data-dir", "/var/lib/remuda/agent"]
ENTRYPOINT ["/usr/local/bin/remuda"]
CMD ["agent", "--help"]
