# Builds from source the images that build.sh makes from programs. In the checkout:
#
#     docker build --file packaging/image/Dockerfile --tag localhost/handfast .
#     docker build --file packaging/image/Dockerfile --tag localhost/handfast-odbc --target odbc .

FROM docker.io/library/rust:1.100-bookworm AS build
ENV HANDFAST_CACHE=/cache
WORKDIR /handfast
COPY Cargo.toml ./
COPY scripts/setup.sh scripts/
RUN scripts/setup.sh build && apt-get update && apt-get install --yes --no-install-recommends python3 unixodbc-dev
COPY . .
RUN --mount=type=cache,target=/cache . scripts/env.sh \
    && cargo build --profile dist --locked -p handfast -p handfast-odbc \
    && packaging/image/root.sh minimal "$CARGO_TARGET_DIR/dist" /minimal \
    && packaging/image/root.sh odbc "$CARGO_TARGET_DIR/dist" /odbc \
    && chown 10001:10001 /minimal/var/lib/handfast /odbc/var/lib/handfast

FROM docker.io/library/debian:bookworm-slim AS odbc
RUN --mount=source=packaging/image/add-user.sh,target=/add-user.sh /add-user.sh \
    && apt-get update && apt-get install --yes --no-install-recommends ca-certificates unixodbc \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /odbc /
USER 10001:10001
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV HANDFAST_DATA=/var/lib/handfast/data
ENV HANDFAST_LISTEN=0.0.0.0:1801
WORKDIR /
VOLUME /var/lib/handfast
EXPOSE 1801/tcp
ENTRYPOINT ["/usr/bin/handfast"]
CMD ["serve"]

FROM scratch AS minimal
COPY --from=build /minimal /
USER 10001:10001
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV HANDFAST_DATA=/var/lib/handfast/data
ENV HANDFAST_LISTEN=0.0.0.0:1801
WORKDIR /
VOLUME /var/lib/handfast
EXPOSE 1801/tcp
ENTRYPOINT ["/usr/bin/handfast"]
CMD ["serve"]
