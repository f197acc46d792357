"""MkDocs hooks that turn the repository's pages into a site.

The pages are written to be read in the repository, so their links are paths in the repository. These hooks add the
pages that are stored outside docs/, translate each link for the site, complete the navigation, and generate the command
reference from ``--help``. TypeDoc then adds the TypeScript API reference to the finished site.
"""

from __future__ import annotations

import gc
import logging
import os
import posixpath
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

from markdown import Extension, Markdown
from markdown.treeprocessors import Treeprocessor
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.plugins import event_priority
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
COMMANDS_MARK = "<!-- commands -->"
TYPEDOC_MARK = "<!-- typedoc -->"

log = logging.getLogger("mkdocs.hooks")  # A warning here fails a strict build.


class Links(Extension, Treeprocessor):
    """Translates the links of a page from paths in the repository to paths in the site.

    A link to a source file gets the address of that file.
    """

    def __init__(self, source_url: str, outside_pages: dict[str, str]) -> None:
        Extension.__init__(self)
        self._source_url = source_url
        self._outside_pages = outside_pages
        self._sources = {page: source for source, page in outside_pages.items()}
        self.page = ""  # the site's path of the page that is being rendered

    def extendMarkdown(self, md: Markdown) -> None:
        md.treeprocessors.register(self, "repository_links", 1)  # MkDocs checks the links afterwards, at priority 0.

    def run(self, root: Element) -> None:
        for tag, attribute in (("a", "href"), ("img", "src")):
            for element in root.iter(tag):
                element.set(attribute, self._translate(element.get(attribute, "")))

    def _translate(self, link: str) -> str:
        url = urlsplit(link)
        if url.scheme or url.netloc or not url.path:
            return link
        source = self._sources.get(self.page, f"docs/{self.page}")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source), url.path))
        anchor = f"#{url.fragment}" if url.fragment else ""
        if not (ROOT / target).exists():
            log.warning("%s links to %s, which does not exist", source, link)
            return link
        page = self._page_of(target)
        if page is None:
            return f"{self._source_url}/{target}{anchor}"
        return posixpath.relpath(page, posixpath.dirname(self.page) or ".") + anchor

    def _page_of(self, target: str) -> str | None:
        """Returns the site's path for a path in the repository, or None if the site does not contain it.

        A folder leads to its first page.
        """
        if (ROOT / target).is_dir():
            pages = sorted((ROOT / target).glob("*.md"), key=lambda page: (page.name != "README.md", page.name))
            return self._page_of(f"{target}/{pages[0].name}") if pages else None
        return target.removeprefix("docs/") if target.startswith("docs/") else self._outside_pages.get(target)


def on_config(config: MkDocsConfig) -> None:
    # Most objects live until the end, and the default collections take a fifth of the build's time.
    gc.set_threshold(200_000, 50, 100)
    config.markdown_extensions.append(Links(config.extra["source_url"], config.extra["outside_pages"]))


@event_priority(10)  # The plugin for redirects looks up its targets afterwards, at priority 0.
def on_files(files: Files, config: MkDocsConfig) -> None:
    files.src_uris["README.md"].dest_uri = "contents.html"  # The repository's own README is the home page.
    for source, page in config.extra["outside_pages"].items():
        files.append(File.generated(config, page, abs_src_path=str(ROOT / source)))
    entries = list(walk(config.nav))
    listed = {value for _, value in entries if isinstance(value, str)}
    sections = {title: value for title, value in entries if isinstance(value, list)}
    for page in sorted({file.src_uri for file in files.documentation_pages()} - listed):
        title = next(title for folder, title in config.extra["sections"].items() if page.startswith(folder))
        sections[title].append(page)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    (links,) = (extension for extension in config.markdown_extensions if isinstance(extension, Links))
    links.page = page.file.src_uri
    if COMMANDS_MARK in markdown:
        return markdown.replace(COMMANDS_MARK, "\n".join(help_sections([])))
    return markdown.replace(
        TYPEDOC_MARK, '<a class="md-button" href="../reference/typescript-api/index.html">Open the reference</a>'
    )


def on_post_build(config: MkDocsConfig) -> None:
    tools = ROOT / "tools" / "docs"
    output = Path(config.site_dir, "reference", "typescript-api")
    subprocess.run([tools / "node_modules" / ".bin" / "typedoc", "--out", output], cwd=tools, check=True, timeout=600)


def walk(nav: list[Any]) -> Iterator[tuple[str, Any]]:
    """Yields every entry of the navigation as its title and its value.

    The value is the path of a page or a list of entries.
    """
    for entry in nav:
        ((title, value),) = entry.items() if isinstance(entry, dict) else [("", entry)]
        yield title, value
        if isinstance(value, list):
            yield from walk(value)


def help_sections(command: list[str]) -> Iterator[str]:
    """Yields a section with the ``--help`` of a command of bin/mobula, and then the sections of its subcommands."""
    # The subcommands of `mobula serve` are written in Python.
    env = os.environ | {"MOBULA_PYTHON": str(ROOT / ".venv" / "bin" / "python")}
    text = subprocess.check_output([ROOT / "bin" / "mobula", *command, "--help"], env=env, text=True, timeout=60)
    yield f"{'###' if len(command) > 1 else '##'} `{' '.join(['mobula', *command])}`\n\n```text\n{text}```\n"
    # Below "Usage:", each subcommand has a line in one of the groups of commands. The other paragraphs may have lines
    # that look the same.
    _, *paragraphs = text.partition("\nUsage:\n")[2].split("\n\n")
    groups = [
        paragraph
        for paragraph in paragraphs
        if not paragraph.startswith(("Aliases:", "Examples:", "Flags:", "Global Flags:"))
    ]
    for name in sorted(
        set(re.findall(r"^  ([a-z][a-z-]*) ", "\n".join(groups), re.MULTILINE)) - {"completion", "help"}
    ):
        yield from help_sections([*command, name])
