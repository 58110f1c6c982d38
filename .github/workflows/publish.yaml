# Builds a release from its tag, and publishes it. Started by hand, it only builds.
# docs/internals/releasing.md#publishing says what to set up first.
name: Publish
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: publish
jobs:
  # Only this job runs the project's dependencies, so it has no secret and no right to write.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/setup-python@v6
      - name: Check that the tag names this version
        id: version
        run: |
          version=$(node -p 'require("./package.json").version')
          if [ "$GITHUB_EVENT_NAME" = push ] && [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but package.json has version $version."
            exit 1
          fi
          echo "version=$version" >> "$GITHUB_OUTPUT"
      - run: npm run package -- --output build/dist
      - name: Start the program from an image
        run: |
          cp -r build/dist/archives build/archives
          docker build -f config/container/Containerfile -t stockade .
          docker run --rm stockade --version
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: build/dist
          if-no-files-found: error

  # Each destination has a job of its own, so that a failed one can be repeated alone.
  image:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: build
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Build and push the image, whose name must be in lower case
        env:
          VERSION: ${{ needs.build.outputs.version }}
        run: |
          docker buildx build -f config/container/Containerfile --platform linux/amd64,linux/arm64 \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --tag "ghcr.io/${GITHUB_REPOSITORY,,}:$VERSION" --push .

  npm:
    if: github.event_name == 'push'
    needs: build
    strategy:
      fail-fast: false
      matrix:
        package: [stockadedb, stockadedb-client]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          # `npm stage` needs npm 11.15.
          check-latest: true
      # npm ends direct publishing with tokens in 2027. A maintainer approves the staged version.
      - name: Log in to npm's default registry, and stage the package
        run: |
          registry=$(npm config get registry)
          npm config set "${registry#https:}:_authToken" "$NPM_TOKEN"
          npm stage publish "./$FILE"
        env:
          FILE: ${{ matrix.package }}-${{ needs.build.outputs.version }}.tgz
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}

  pypi:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: release
    permissions:
      # PyPI trusts this workflow's identity, instead of a stored token.
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  # Last, so that nothing is announced unless every registry has accepted its files.
  release:
    needs: [image, npm, pypi]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - name: Create the release on GitHub
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          changelog="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
          gh release create "$GITHUB_REF_NAME" archives/* ./*.tgz ./*.whl --verify-tag \
            --title "Stockade ${GITHUB_REF_NAME#v}" --notes "See the [changelog]($changelog)."
