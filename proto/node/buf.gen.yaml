version: v2
clean: true
inputs:
  - directory: ..
    paths: [../mq/v1]
plugins:
  - local: protoc-gen-ts_proto
    out: src/generated
    strategy: all
    opt: [outputServices=grpc-js, forceLong=bigint, env=node, esModuleInterop=true, outputJsonMethods=false, useExactTypes=false]
