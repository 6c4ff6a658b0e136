version: v2
clean: true
inputs:
  - directory: ..
    paths: [../mq/v1]
plugins:
  - local: [go, run, google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12]
    out: v1
    opt: module=mq/v1
  - local: [go, run, google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2]
    out: v1
    opt: module=mq/v1
