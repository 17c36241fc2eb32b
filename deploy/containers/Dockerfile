# An image with the aerodb binary, which is both the server and the CLI.
#
#   deploy/build && deploy/package
#   docker build -f deploy/containers/Dockerfile -t aerodb target/packages
#
# The build context is the directory with the .deb from deploy/package. The base image needs apt and
# a libstdc++ at least as new as the one on the build machine.
ARG BASE=debian:bookworm-slim
FROM ${BASE}

COPY aerodb_*.deb /tmp/
# The package's user and folders, without its service; and the CAs that the node trusts when it orders
# a certificate or calls other servers.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates /tmp/aerodb_*.deb \
    && rm -rf /tmp/aerodb_*.deb /var/lib/apt/lists/* /etc/aerodb/service-key \
    && install -d -o aerodb -g aerodb -m 700 /var/lib/aerodb

USER aerodb
WORKDIR /var/lib/aerodb
VOLUME /var/lib/aerodb
ENV AERODB_DATA_DIR=/var/lib/aerodb
EXPOSE 7400 7500
STOPSIGNAL SIGTERM
ENTRYPOINT ["aerodb"]
CMD ["--help"]
