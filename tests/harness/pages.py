"""Reads the Markdown pages: their headings, links and tables, and the messages of the product that they quote."""

import pathlib
import re
from collections.abc import Iterable

FENCE = re.compile(r"^ *```(\w*)[^\n]*\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
SPAN = re.compile(r"`([^`]+)`")
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
LINK = re.compile(r"\]\(([^)\s]+)\)")

# Comments and characters are matched only so that a quotation mark in them begins no string.
RUST = re.compile(r"""//[^\n]*|'(?:\\.|[^'\\])'|\br(#*)"(.*?)"\1|"((?:[^"\\]|\\.)*)\"""", re.DOTALL)
TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\nmod \w+ \{.*?^\}", re.DOTALL | re.MULTILINE)

TWO_WORDS = re.compile(r"(?:^| )[A-Za-z']+,? [A-Za-z']+(?:[ ,:;]|$)")
# Not a message: Kafka's tools, data, a path or a variable at the start; a flag or an operator anywhere.
SYNTAX = re.compile(r"^(kafka-|[{\[]|\S*/|\w+=)|(^| )--?\w| [+*/|] ")
# What a message has from its values, or from another message that it wraps: `..`, numbers, paths, `User:shop`.
GAP = re.compile(r"\.{2,}|[:;=] |[()\"]|[^\s(]*(?:[\d/]|\w:\w)[^\s)]*")
# Programs that the pages name in a sentence; those in their blocks of shell commands are found there.
PROGRAMS = {"apt", "apt-get", "brew", "cargo", "cat", "docker", "git", "go", "helm", "pip", "ruff", "rustup"}


def prose(page: str) -> str:
    return FENCE.sub("", page)


def anchors(page: str) -> set[str]:
    """The anchors that GitHub gives the headings."""
    found: set[str] = set()
    for heading in HEADING.findall(prose(page)):
        anchor = first = re.sub(r"[^\w\- ]", "", LINK.sub("", heading).lower()).replace(" ", "-")
        number = 0
        while anchor in found:
            number += 1
            anchor = f"{first}-{number}"
        found.add(anchor)
    return found


def broken_links(path: pathlib.Path) -> list[str]:
    """The relative links of a page whose file or heading does not exist."""
    broken = []
    for link in LINK.findall(SPAN.sub("", prose(path.read_text()))):
        if re.match(r"\w+:", link):
            continue
        name, _, anchor = link.partition("#")
        target = path.parent / name if name else path
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target.read_text())):
            broken.append(link)
    return broken


def first_column(page: str, heading: str) -> list[str]:
    """The first cell of each row of the first table below a heading."""
    table = re.search(rf"^#+ {re.escape(heading)}\n(?:(?![#|]).*\n)*((?:\|.*\n)+)", page, re.MULTILINE)
    return [row.split("|")[1].strip() for row in table[1].splitlines()[2:]] if table else []


def programs(pages: Iterable[str]) -> set[str]:
    """The words that begin a command: what the pages' shell blocks call, and the commands of `milena`."""
    found = set(PROGRAMS)
    for page in pages:
        for language, block in FENCE.findall(page):
            found.update(re.findall(r"^ *milena (\w+)", block, re.MULTILINE))
            if language == "sh":
                found.update(re.findall(r"^([a-z][\w-]*) ", block, re.MULTILINE))
    return found - {"for", "if", "while", "until", "case"}


def quotes(page: str, commands: set[str]) -> list[str]:
    """The lines of blocks marked `log`, and each span of code that has two plain words in a row and is no command or data."""
    found = [line for language, block in FENCE.findall(page) if language == "log" for line in block.splitlines()]
    for span in SPAN.findall(prose(page)):
        text = " ".join(span.split())
        if TWO_WORDS.search(text) and text.partition(" ")[0] not in commands and not SYNTAX.search(text):
            found.append(text)
    return found


def strings(source: str) -> list[str]:
    """The string literals of a Rust file outside of its tests, with `{}` for every placeholder."""
    found = []
    for _, raw, plain in RUST.findall(TEST_MODULE.sub("", source)):
        if raw or plain:
            text = raw or re.sub(r"\\\n\s*", "", plain).replace('\\"', '"').replace("\\n", "\n")
            found.append(re.sub(r"\{[^{}]*\}", "{}", text))
    return found


class Messages:
    """What the product can say."""

    def __init__(self, literals: Iterable[str]) -> None:
        self.literals = set(literals)
        self.text = "\n".join(self.literals)

    def lacks(self, quote: str) -> list[str]:
        """The parts of a quote, between its values, that no string of the code has."""
        parts = (part.strip(" ,.") for part in GAP.split(quote))
        return [part for part in parts if " " in part and not self.has(part)]

    def has(self, part: str) -> bool:
        if part in self.text:
            return True
        # One word may come through a placeholder, if the code has it as a string of its own.
        words = part.split(" ")
        return any(
            word in self.literals and " ".join([*words[:at], "{}", *words[at + 1 :]]) in self.text
            for at, word in enumerate(words)
        )
