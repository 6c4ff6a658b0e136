#!/usr/bin/env bash
# Loads the image of `cargo xtask dist` into Docker, and runs the variant of MQ_ARCHITECTURE. Usage: image.sh ARCHIVE
archive=$(realpath "$1")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

# Skopeo reads the archive as a registry's client would, and verifies each digest.
skopeo copy --quiet --all "oci-archive:$archive" oci:copy
[ "$(skopeo --override-arch "$MQ_ARCHITECTURE" inspect --format '{{.Architecture}}' oci:copy)" = "$MQ_ARCHITECTURE" ] ||
    fail "the index has no image for $MQ_ARCHITECTURE"

# Docker's containerd store cannot find an image under a short name. This check also holds where Docker has the other store.
tar -xOf "$archive" index.json | grep -q '"io.containerd.image.name":"docker.io/library/mq:' ||
    fail "the image has no fully qualified name for containerd"

# Docker has a name for each architecture, or one for both if it uses the containerd store.
mapfile -t names < <(docker load --input "$archive" | sed -n 's/^Loaded image: //p')
image=$(printf '%s\n' "${names[@]}" | grep -- "-$MQ_ARCHITECTURE\$" || echo "${names[0]}")
container=mq-image-test-$$
clean_up() {
    docker rm --force --volumes "$container" >/dev/null
    docker rmi "${names[@]}" >/dev/null
}

options=(--detach --name "$container" --network none --platform "linux/$MQ_ARCHITECTURE" --pull never --memory 1g
    --env 'MQ__SECURITY__INITIAL_PASSWORD=a long password')
if [ -n "${MQ_EMULATOR-}" ]; then
    docker run "${options[@]}" --volume "$(command -v "$MQ_EMULATOR"):/emulator:ro" --entrypoint /emulator "$image" /usr/bin/mqd
else
    docker run "${options[@]}" "$image"
fi

mqctl() {
    docker exec --interactive --env MQ_USER=admin --env 'MQ_PASSWORD=a long password' "$container" \
        ${MQ_EMULATOR:+/emulator} /usr/bin/mqctl "$@"
}
is_healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$container")" = healthy ]; }

retry mqctl topic create hello
echo kept | mqctl produce hello
docker restart --time 0 "$container" >/dev/null
retry mqctl healthcheck
[ "$(mqctl consume hello -o start:end)" = kept ] || fail "the record has not survived a restart"
docker cp "$container:/usr/share/doc/mq/third-party-licenses.txt" .

# Docker cannot start the health check of an emulated image.
[ -n "${MQ_EMULATOR-}" ] || retry is_healthy
echo "the image for $MQ_ARCHITECTURE serves, and keeps its data"
