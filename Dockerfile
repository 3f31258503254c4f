# The image holds the binary, which needs no C library, shell or user database, its licences, and the authorities that object
# stores have their certificates from. Build it with
# `docker build -t setstone:dev .`
# or for both architectures, each without emulation, with
# `docker buildx build --platform linux/amd64,linux/arm64 -t setstone:dev .`
# It needs BuildKit. docs/installing.md has the time and the memory that it takes.
# `packages/publish` replaces the stage `build` with the files of the archives.
FROM --platform=$BUILDPLATFORM rust:1.100 AS build
ARG TARGETARCH
# The version that `setstone --version` prints. Without it, that of Cargo.toml.
ARG SETSTONE_VERSION
# `quick` builds sooner and with less memory, but the program is slower.
ARG BUILD_PROFILE=dist
WORKDIR /setstone
COPY . .
RUN case ${TARGETARCH:-$(dpkg --print-architecture)} in amd64) arch=x86_64 ;; arm64) arch=aarch64 ;; esac \
 && if [ "$arch" != "$(uname -m)" ]; then apt-get update -q && apt-get install -qy "gcc-$(echo $arch | tr _ -)-linux-gnu"; fi \
 && install -D "$(packages/binary "$arch")" "/files/$TARGETARCH/usr/local/bin/setstone" \
 && install -D -m 644 -t "/files/$TARGETARCH/usr/share/doc/setstone" LICENSE-APACHE LICENSE-MIT \
 && packages/licenses "$arch" "/files/$TARGETARCH/usr/share/doc/setstone/licenses"

FROM --platform=$BUILDPLATFORM rust:1.100 AS system
# Every user may write to these folders, because a platform may assign the user id.
RUN mkdir /writable && mkdir -m 1777 /writable/data /writable/tmp

FROM scratch
ARG TARGETARCH
# /usr/local/bin is on the default PATH, for `kubectl exec setstone-0 -- setstone status`.
COPY --from=build /files/$TARGETARCH/ /
COPY --from=system /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# `setstone snapshot restore` keeps a copy of the backup in /tmp. The default data directory is in /data.
COPY --from=system /writable/ /
WORKDIR /data
# Without this, `serve` listens on the loopback address, to which no published port leads.
ENV SETSTONE_IN_CONTAINER=true
USER 65532:65532
EXPOSE 2379 2380 2381
ENTRYPOINT ["/usr/local/bin/setstone"]
CMD ["serve"]
