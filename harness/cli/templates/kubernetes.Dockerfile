# The image of the fault pod. It has nothing of splitbrain, which sends its agent with each run.
FROM debian:12-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends python3 nftables iproute2 \
    && rm -rf /var/lib/apt/lists/*
