#!/usr/bin/env bash
# Checks the checksums, the SBOM and the third-party licences of `cargo xtask dist`. Usage: contents.sh DIRECTORY
packages=$(realpath "$1")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

(cd "$packages" && sha256sum --check --quiet SHA256SUMS)
files_count=$(find "$packages" -type f ! -name SHA256SUMS | wc -l)
[ "$(wc -l <"$packages/SHA256SUMS")" = "$files_count" ] || fail "a file has no checksum"

python3 - "$packages"/*.cdx.json "$packages/third-party-licenses.txt" <<'PYTHON'
import json, re, subprocess, sys

components = json.load(open(sys.argv[1]))["components"]
licenses = open(sys.argv[2]).read()
names = {component["name"] for component in components}
assert {"mqd", "tokio", "raft", "libmimalloc-sys", "preact"} <= names, "the SBOM lacks a library of the programs"
assert not {"xtask", "proptest", "typescript"} & names, "the SBOM has a tool"

runtimes = [it for it in components if it.get("purl", "").startswith("pkg:generic/")]
assert sorted(it["name"] for it in runtimes) == ["glibc", "glibc", "libgcc", "libgcc", "rust-std"], "the SBOM lacks a runtime"
assert all(it["licenses"] for it in runtimes), "a runtime has no licence"
versions = {f"{it['name']} {it['version']}" for it in runtimes}
assert subprocess.getoutput("getconf GNU_LIBC_VERSION") in versions, "the SBOM has another C library than this machine"
assert f"rust-std {subprocess.getoutput('rustc --version').split()[1]}" in versions, "the SBOM has another version of Rust"

listed = set(re.findall(r"^(?:== )?(\S+) (\d\S*): ", licenses, re.MULTILINE))
foreign = [it for it in components if not it["name"].startswith("mq") and it not in runtimes]
unlisted = [it["name"] for it in foreign if (it["name"], it["version"]) not in listed]
assert not unlisted, f"no licence is listed for {unlisted}"
for terms in ("Mozilla Public License", "GNU LESSER GENERAL PUBLIC LICENSE", "Zstandard"):
    assert terms in licenses, f"the licences lack {terms!r}"
print(f"the SBOM has {len(foreign)} third-party libraries, each with a licence")
PYTHON
