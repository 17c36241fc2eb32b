# All packages of a tagged version (.deb, .tar.gz, wheel, npm), for x86-64 and arm64, attached to its
# release with their checksums.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

jobs:
  package:
    strategy:
      matrix:
        # Each architecture is built natively.
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag against the version in Cargo.toml
        run: test "$GITHUB_REF_NAME" = "v$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)"
      - name: Free disk space and add swap
        run: .github/prepare-runner
      # The build system's glibc decides where the binary runs, so the build uses the oldest
      # supported system, whatever the runner's is.
      - name: Build and package
        run: |
          docker run --rm --init --volume "$PWD:/aerodb" --workdir /aerodb \
            --env CI=true --env DEBIAN_FRONTEND=noninteractive ubuntu:22.04 bash -euo pipefail -c '
              apt-get update
              apt-get install -y --no-install-recommends \
                build-essential ca-certificates curl git python3-venv
              .github/install-node
              git config --global --add safe.directory /aerodb
              curl -fsSL https://sh.rustup.rs | sh -s -- -y --profile minimal
              source ~/.cargo/env
              CARGO_PROFILE_DIST_LTO=thin deploy/build
              deploy/package'
      - name: Install the package and start a node
        run: |
          sudo apt-get install -y ./target/packages/aerodb_*.deb
          sudo systemctl start aerodb
          sudo aerodb cluster wait-ready --timeout 60s
      # In a Debian container, because Ubuntu's copy of Debian's archive keyring can be too old
      # for debootstrap. The script needs privileges for its namespaces and mounts.
      - name: Run the quickstart of each package in a clean Debian
        run: |
          docker run --rm --init --privileged --volume "$PWD:/aerodb" --workdir /aerodb \
            --env CI=true debian:bookworm deploy/packaging/try-quickstart
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine }}
          path: target/packages/*
          if-no-files-found: error

  release:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: packages
          merge-multiple: true
      - name: Checksums
        run: |
          cd packages
          # A release has a dot for each tilde in the name of a file, and so must the checksums.
          for file in *~*; do [[ ! -e $file ]] || mv -- "$file" "${file//\~/.}"; done
          sha256sum -- * >SHA256SUMS
      - name: Release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes packages/*
