#!/usr/bin/env bash
# Installs the wheel, the npm package and the jar that are beside a tarball of `cargo xtask dist`. With each, the examples write
# a record to the tarball's broker and read it back. Usage: libraries.sh TARBALL EXAMPLES
tarball=$(realpath "$1")
examples=$(realpath "$2")
packages=$(dirname "$tarball")
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

tar -xzf "$tarball" --strip-components=1
PATH=$PWD/bin:$PATH

mkdir python node java
cp "$examples"/python/*.py python
python3 -m venv python/venv
python/venv/bin/pip install --quiet "$packages"/mq_client-*.whl

cp "$examples"/node/*.{ts,json} node
(cd node && npm install --silent --no-audit --ignore-scripts "$packages"/mq-client-*.tgz && npx tsc)

cp -r "$examples"/java/{pom.xml,src} java
jar=$(echo "$packages"/mq-client-*.jar)
mvn --quiet --batch-mode install:install-file -Dfile="$jar" -DpomFile="${jar%.jar}.pom"
mvn --quiet --batch-mode --file java compile dependency:copy-dependencies
cmp "$jar" java/target/dependency/mq-client-*.jar

# reads TEXT COMMAND…: the command, which never ends by itself, prints the text.
reads() {
    timeout 90 "${@:2}" >printed &
    local reader=$!
    retry grep "$1" printed
    kill "$reader"
    wait "$reader" || true
}

start_broker
python/venv/bin/python python/producer.py
reads "from Python" python/venv/bin/python python/worker.py
node node/build/producer.js
reads "from Node" node node/build/worker.js
java=(java -cp 'java/target/classes:java/target/dependency/*')
"${java[@]}" Producer
reads "from Java" "${java[@]}" Worker
echo "the Python, Node.js and Java packages install, produce and work"
