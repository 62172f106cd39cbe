# Builds the same files as "go run ./tools/package", without Go on the machine.
# At the top of the repository:
#
#   docker build -f tools/package/Dockerfile -t localhost/ashlar .
#   docker build -f tools/package/Dockerfile -t localhost/ashlar:minio --target minio .
#   docker build -f tools/package/Dockerfile --target binary --output . .
#
# The repository's Git URL can replace the last dot.
FROM --platform=$BUILDPLATFORM docker.io/library/golang:1.27 AS build
ARG TARGETARCH
ARG VERSION
ARG SOURCE_DATE_EPOCH=0
WORKDIR /src
COPY . .
RUN go run ./tools/package -formats rootfs -arch "$TARGETARCH" -version "$VERSION" -out /out && mkdir /rootfs && tar -xpf /out/*.tar -C /rootfs
RUN mkdir /minio && tar -xpf /out/*.minio-layer -C /minio

FROM scratch AS binary
COPY --from=build /rootfs/usr/bin/ashlar /

FROM scratch AS plain
COPY --from=build /rootfs /
USER 65532:65532
ENV PATH=/usr/bin
VOLUME /data
EXPOSE 9000
HEALTHCHECK --interval=10s --timeout=10s --start-period=30m --retries=3 CMD ["/usr/bin/ashlar","container","health"]
ENTRYPOINT ["/usr/bin/ashlar"]
CMD ["container"]

FROM plain AS minio
COPY --from=build /minio /
USER 0:0
ENV PATH=/usr/local/bin:/usr/bin
CMD ["server"]

# The last stage is the default.
FROM plain
