# Causeway as one static binary on an empty image.
#
#   docker build -t causeway:local .
#
# Works with BuildKit and with the legacy builder, hence no `RUN --mount` and no `COPY --chmod`.
# Where images can't be pulled, deploy/up takes the last stage as it is and a binary built on the host
# (deploy/offline/node-image), and deploy/offline/rust-image makes a stand-in for BUILD_IMAGE.
# The image needs a C++ compiler, which the `slim` variant lacks.
ARG BUILD_IMAGE=rust:1.95-bookworm

# The workspace's manifests, with an empty file for each crate. An edit of the sources does not change it. The manifests lose their
# programs and tests, whose files cargo would ask for.
FROM ${BUILD_IMAGE} AS skeleton
WORKDIR /skeleton
COPY . .
RUN find src clients ! -type d ! -name Cargo.toml -delete && find . -type d -empty -delete \
 && for manifest in $(find . -name Cargo.toml); do \
      awk '/^\[/ { skip = /^\[\[/ } !skip' "$manifest" >Cargo.deps && mv Cargo.deps "$manifest" || exit; \
    done \
 && for member in src/*/; do touch "$member/lib.rs"; done \
 && for member in benches clients/* tests/crates/*; do mkdir "$member/src" && touch "$member/src/lib.rs"; done \
 && echo 'fn main() {}' >src/main.rs

FROM ${BUILD_IMAGE} AS build
# `dev` builds faster and serves to test this file.
ARG PROFILE=release
# Cargo would start a compiler for each core, and each takes up to 0.5 GB. Docker Desktop has 4 GB on a machine with 8 GB.
ARG CARGO_BUILD_JOBS=4
WORKDIR /build

# Dependencies first, so that an edit of the sources doesn't build them again.
COPY --from=skeleton /skeleton .
RUN deploy/binary --dependencies --profile "$PROFILE"

COPY clients/rust/src clients/rust/src
COPY src src
ARG REVISION=unknown
RUN touch clients/rust/src/lib.rs src/*/lib.rs src/main.rs \
 && deploy/binary --profile "$PROFILE" \
 && mkdir -p /image/data \
 && cp target/*/causeway /image/causeway \
 && deploy/bill-of-materials /image

FROM scratch
# A named volume takes over the owner of the directory it is laid on.
COPY --from=build --chown=65532:65532 /image/data /data
COPY --from=build /image/causeway /image/causeway.cdx.json /image/licences.txt /
ENV CAUSEWAY_DATA_DIR=/data \
    CAUSEWAY_LISTEN=0.0.0.0:8000 \
    CAUSEWAY_PEER_LISTEN=0.0.0.0:7000
USER 65532:65532
EXPOSE 8000 7000
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=3 CMD ["/causeway", "healthcheck"]
ENTRYPOINT ["/causeway"]
ARG VERSION=0.9.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Causeway" \
      org.opencontainers.image.description="A replicated key-value store that stays writable in every partition" \
      org.opencontainers.image.licenses="MIT OR Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
