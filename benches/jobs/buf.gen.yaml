version: v2
inputs:
  - directory: ../../proto
    paths: [../../proto/mq/v1]
managed:
  enabled: true
  override:
    - file_option: go_package_prefix
      value: jobs/gen # begins with the name of the module in go.mod
plugins:
  - local: [go, tool, protoc-gen-go]
    out: gen
    opt: paths=source_relative
  - local: [go, tool, protoc-gen-go-grpc]
    out: gen
    opt: paths=source_relative
