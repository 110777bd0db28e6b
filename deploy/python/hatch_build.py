"""Puts the binary into the wheel for WHEEL_PLATFORM. The wheel for `any` platform has none."""

import os
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinaryHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        platform = os.environ["WHEEL_PLATFORM"]
        if platform != "any":
            build_data.update(tag=f"py3-none-{platform}", pure_python=False, shared_scripts={"bin/milena": "milena"})
