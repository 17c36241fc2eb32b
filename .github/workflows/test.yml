# Runs `deploy/test all` on pushes to main and on pull requests. A missing prerequisite is a failure.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Free disk space and add swap
        run: .github/prepare-runner
      - name: Download the release for the upgrade tests
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mkdir "$RUNNER_TEMP/released"
          if gh release download v0.4.0 --pattern 'aerodb-*-linux-x86_64.tar.gz' --dir "$RUNNER_TEMP/download"; then
            tar -xzf "$RUNNER_TEMP"/download/aerodb-*.tar.gz --strip-components=1 -C "$RUNNER_TEMP/released"
            echo AERODB_RELEASED_BIN=/released/aerodb >>"$GITHUB_ENV"
          else
            echo "::warning::The upgrade tests are skipped, because this repository lacks release v0.4.0."
            echo AERODB_ALLOW_SKIP=AERODB_RELEASED_BIN >>"$GITHUB_ENV"
          fi
      # The tests use Debian 12's packages, and the instruction counts depend on the Rust version.
      # Fault injection needs root, network namespaces, loop devices and FUSE.
      - name: Test
        run: |
          docker run --rm --init --privileged --volume /dev:/dev --volume /tmp \
            --volume "$PWD:/aerodb" --volume "$RUNNER_TEMP/released:/released:ro" --workdir /aerodb \
            --env CI=true --env AERODB_ALLOW_SKIP --env AERODB_RELEASED_BIN \
            --env DEBIAN_FRONTEND=noninteractive rust:1.100-bookworm bash -euo pipefail -c '
              git config --global --add safe.directory /aerodb
              apt-get update
              apt-get install -y --no-install-recommends postgresql-15 python3-venv systemd
              .github/install-node
              curl -fsSL https://get.nexte.st/0.9/linux | tar -xz -C /usr/local/bin
              deploy/test all'
