"""Connects rule.py to the host, and offers it the names in `__all__`.

rule.py defines `judge(record, timestamp)`. It may define `configure(keys)`, which receives a dict and
returns None, or a message that refuses the keys.

A rule has no files, clock or network. Import modules at the top of a file, because only the build can read
them. componentize-py generates the modules `wit_world` and `componentize_py_types` from wit/.
"""

import importlib
import io
import itertools
import json
import os
import random
import re
import sys
import traceback
from collections.abc import Callable
from importlib.machinery import BuiltinImporter, FrozenImporter
from typing import NoReturn, get_args

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports import record_path
from wit_world.exports.record_path import Header, Record, Verdict
from wit_world.imports import trace

__all__ = ["Header", "Record", "Verdict", "accept", "change", "drop", "log", "parse_json", "refuse"]

_NAME = "MODULE_NAME"
_VERSION = "0.1.0"
_DEPTH_MAX = 1000
_VERDICTS = get_args(Verdict)


def accept() -> Verdict:
    """Stores the record as it is."""
    return record_path.Verdict_Accept()


def refuse(message: str) -> Verdict:
    """Stores nothing of the request, and sends the message to the producer."""
    return record_path.Verdict_Refuse(_text(message))


def change(record: Record) -> Verdict:
    """Stores this key, value and headers instead."""
    # The bindings would trap without a message.
    for part in (record.key, record.value, *(header.value for header in record.headers)):
        if not isinstance(part, bytes | None):
            raise TypeError(f"a key or value must be bytes or None, not {type(part).__name__}")
    headers = [Header(_text(header.key), header.value) for header in record.headers]
    return record_path.Verdict_Change(Record(record.key, record.value, headers))


def drop() -> Verdict:
    """Leaves the record out."""
    return record_path.Verdict_Drop()


def log(text: str) -> None:
    """Writes a line to the host's log, as `print` does. Works only within `judge` and `configure`."""
    trace.line(_text(text))


def parse_json(data: bytes) -> object:
    """Returns the value of a JSON text in UTF-8, or None if it is invalid or has more than 1,000 levels.

    `json.loads` also accepts NaN and UTF-16, and deep nesting makes it overflow the stack.
    """
    try:
        return None if _is_too_deep(data) else _DECODER.decode(data.decode())
    except ValueError:
        return None


def _is_too_deep(data: bytes) -> bool:
    if data.count(b"[") + data.count(b"{") <= _DEPTH_MAX:
        return False
    brackets = _STRING.sub(b"", data).translate(None, _OTHER_BYTES)
    return max(itertools.accumulate(map(_STEPS.__getitem__, brackets), initial=0)) > _DEPTH_MAX


def _integer(digits: str) -> int | float:
    try:
        return int(digits)
    except ValueError:  # Python limits the number of digits, but JSON does not.
        return float(digits)


def _constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_DECODER = json.JSONDecoder(parse_int=_integer, parse_constant=_constant)
_STRING = re.compile(rb'"(?:[^"\\]++|\\.)*+"?')
_STEPS = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}
_OTHER_BYTES = bytes(byte for byte in range(256) if byte not in _STEPS)


def _text(text: str) -> str:
    """Replaces lone surrogates, which JSON can contain and the host's strings cannot."""
    return str(text).encode(errors="replace").decode()


def _trap(error: BaseException) -> NoReturn:
    """Logs an exception with its innermost place outside this file, and traps. The host shows the line."""
    place = ""
    for frame, line in traceback.walk_tb(error.__traceback__):
        if frame.f_globals is not globals() and not frame.f_code.co_filename.startswith("<"):
            place = f"{frame.f_code.co_filename.rpartition('/')[2]}:{line}: "
    log(f"{place}{type(error).__name__}: {error}")
    os.abort()


class _Output(io.StringIO):
    """Sends printed lines to the log. Writing to the real stdout would trap."""

    rest = ""

    def write(self, text: str) -> int:
        *lines, rest = (self.rest + text).split("\n")
        self.rest = rest[:512]
        for line in lines:
            log(line)
        return len(text)


class _LateImports:
    """Explains an import after the build. Searching for its file would trap without a message."""

    def find_spec(self, name: str, *_: object, **__: object) -> NoReturn:
        raise ModuleNotFoundError(f"import {name} at the top of rule.py, so that the build includes it")


class _RandomWarning:
    """Warns once of the module `random`, whose seed is fixed by the build. Other sources trap, which the host explains."""

    is_running = False
    has_warned = False

    def install(self) -> None:
        for name in random.__all__:
            function = getattr(random, name)
            if name != "seed" and isinstance(getattr(function, "__self__", None), random.Random):
                setattr(random, name, self._warning(function))

    def _warning(self, function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object, **options: object) -> object:
            if self.is_running and not self.has_warned:
                self.has_warned = True
                log("warning: the rule reads random numbers")
            return function(*arguments, **options)

        # Like the original, it must not become a method when a class keeps it.
        return staticmethod(call)


_RANDOM_WARNING = _RandomWarning()


class RecordPath(exports.RecordPath):
    def describe(self) -> record_path.Description:
        return record_path.Description(_NAME, _VERSION)

    def configure(self, keys: list[tuple[str, str]]) -> None:
        # The host calls this function before the first record.
        sys.meta_path[:] = [BuiltinImporter, FrozenImporter, _LateImports()]
        _RANDOM_WARNING.is_running = True
        if not hasattr(_rule, "configure"):
            if keys:
                raise Err(f"unknown key `{keys[0][0]}`: this rule has no keys")
            return
        try:
            message = _rule.configure(dict(keys))
        except BaseException as error:  # noqa: BLE001 - every exception ends in a trap
            _trap(error)
        if message is not None:
            raise Err(_text(message))

    def judge(self, record: Record, timestamp: int) -> Verdict:
        try:
            verdict: Verdict = _rule.judge(record, timestamp)
            if type(verdict) not in _VERDICTS:
                raise TypeError(f"judge must return accept(), refuse(), change() or drop(), not {verdict!r}")
        except BaseException as error:  # noqa: BLE001 - every exception ends in a trap
            _trap(error)
        return verdict


_RANDOM_WARNING.install()
# This comes last, because the rule imports the names above.
_rule = importlib.import_module("rule")
sys.stdout = sys.stderr = _Output()
