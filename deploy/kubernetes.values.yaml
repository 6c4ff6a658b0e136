# The values with which `cargo xtask chart` renders kubernetes.yaml from the chart. A file cannot contain generated secrets.
image: registry.example.com/mq:0.16.0
adminSecret: mq-admin
tls: {source: secrets}
