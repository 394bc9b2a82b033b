# picot's image: its static programs, and nothing else.
#
#   docker build -t registry.example.com/picot:dev .
#
# Add --platform linux/arm64 for ARM nodes, and --build-arg VERSION=0.1.0 to give the programs a version.

# Go compiles for the nodes' architecture on this machine's own, so no emulator is needed.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
ARG VERSION=""
RUN --mount=type=cache,target=/root/.cache/go-build \
    GOARCH=$TARGETARCH scripts/build-release -o /programs/ ./cmd/picot ./cmd/picot-cni ./cmd/picot-controller ./cmd/picot-gateway ./cmd/picot-probe

# make image replaces this stage by the programs that a release also has as separate files.
FROM scratch AS programs
COPY --from=build /programs/ /

FROM scratch
COPY --from=programs / /
LABEL org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/
ENTRYPOINT ["/picot"]
