"""Compiles the API into one file of descriptors, from which the package makes its messages.

Generated modules would need the newest protobuf, and would clash with the stubs of a program that has its own.
"""

import os
import tempfile
from importlib.resources import files
from pathlib import Path
from typing import Any

from grpc_tools import protoc
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

SERVICES = ["admin", "consumer", "group", "job", "producer", "queue", "schedule"]


class Descriptors(BuildHookInterface):  # type: ignore[misc,unused-ignore]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        protos = root if (root / "mq").is_dir() else root.parent  # a source distribution has its own copy
        handle, self.output = tempfile.mkstemp()
        os.close(handle)

        includes = [f"-I{protos}", f"-I{files('grpc_tools') / '_proto'}"]
        sources = [f"mq/v1/{service}_service.proto" for service in SERVICES]
        if protoc.main(["protoc", *includes, "--include_imports", f"--descriptor_set_out={self.output}", *sources]):
            raise RuntimeError(f"the .proto files in {protos} do not compile")
        os.chmod(self.output, 0o644)
        build_data["force_include"][self.output] = "mq_client/descriptors.bin"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        os.remove(self.output)
