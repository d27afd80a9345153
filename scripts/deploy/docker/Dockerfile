# Build from the repository root: docker build -f scripts/deploy/docker/Dockerfile -t naru:local .
FROM node:26-bookworm AS build
WORKDIR /source
COPY . .
RUN scripts/build && scripts/deploy/docker/root-filesystem.sh dist/naru "$(uname -m)" /rootfs \
  && chown 65532:65532 /rootfs/var/lib/naru

# scripts/release reads the instructions of this stage, so that its images have the same configuration.
FROM scratch
COPY --from=build /rootfs /
USER 65532:65532
ENV PATH=/usr/bin
ENV NARU_DATA=/var/lib/naru/data
ENV NARU_HOST=0.0.0.0
VOLUME /var/lib/naru
EXPOSE 7070
ENTRYPOINT ["/usr/bin/naru"]
CMD ["serve"]
