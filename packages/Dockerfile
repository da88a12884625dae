# A container image with nothing but the program, built from source:
#
#     docker build --file packages/Dockerfile --tag verbatim .
#
# packages/image.py reads the settings of the last stage, so that `make image` builds the same image without Docker.
FROM rust:1.100 AS build
WORKDIR /source
COPY . .
RUN make build && mkdir /image && python3 packages/image.py target/release/verbatim | tar -x -C /image

FROM scratch
COPY --from=build /image /
USER 65532:65532
WORKDIR /data
VOLUME ["/data"]
# The container's network is private until its ports are published.
ENV VERBATIM_DATA=/data
ENV VERBATIM_LISTEN=PLAINTEXT://0.0.0.0:9092
ENV VERBATIM_METRICS_LISTEN=127.0.0.1:9644
# Lets the health check find a gateway too, whatever its port is.
ENV VERBATIM_IN_IMAGE=1
EXPOSE 9092
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["/verbatim", "health"]
ENTRYPOINT ["/verbatim"]
CMD ["serve"]
