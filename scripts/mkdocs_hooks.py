# SPDX-License-Identifier: Apache-2.0
"""Hooks of MkDocs, which build the site from pages that are written for GitHub.

Each fault is logged as a warning, and mkdocs.yml makes a warning fail the build.
"""

import logging
import posixpath
import re
from pathlib import Path

log = logging.getLogger("mkdocs.plugins.picot")

ROOT = Path(__file__).parent.parent
LINK = re.compile(r"\]\(([^):#]*)(#[^)]*)?\)")  # URLs contain a colon, so they do not match
ITEM = re.compile(r"\d+\. |- ")

anchors = {}  # the IDs in each page
wanted = []  # the source, the target and the anchor of each link to a heading


def on_config(config):
    """Takes the navigation from the headings and links of docs/README.md."""
    nav = [{"Home": "README.md"}]
    tab = section = None
    index = (ROOT / "docs/README.md").read_text()
    for level, heading, title, path in re.findall(r"(?m)^(###?) (.+)$|^- \[(.+?)\]\(([^.][^)#]*\.md)\)", index):
        if level == "##":
            tab = section = []
            nav.append({heading: tab})
        elif level:
            section = []
            tab.append({heading: section})
        else:
            section.append({title: path})
    config["nav"] = nav
    return config


def on_nav(nav, files, **_):
    for file in files.documentation_pages():
        if file.page not in nav.pages:
            log.warning(f"docs/README.md does not list {file.src_uri}: add it")


def on_page_markdown(markdown, page, config, **_):
    source = page.file.src_uri
    if source.startswith("guides/"):
        page.meta["tags"] = [page.file.name]  # the search ranks tags first, and so puts tasks before the reference
    return indent_lists(LINK.sub(lambda link: resolve(link, source, config["repo_url"]), markdown))


def resolve(link, source, repository):
    """Returns a link for the site. One that leaves docs leads to the repository."""
    path, anchor = link[1], link[2] or ""
    target = posixpath.normpath(posixpath.join("docs", posixpath.dirname(source), path or posixpath.basename(source)))
    if not (ROOT / target).exists():
        log.warning(f"docs/{source} links to {path}, which does not exist")
    if not target.startswith("docs/") or (ROOT / target).is_dir():
        return f"]({repository.rstrip('/')}/blob/main/{target}{anchor})"
    if anchor:
        wanted.append((source, target.removeprefix("docs/"), anchor[1:]))
    return link[0]


def indent_lists(markdown):
    """Indents the contents of list items by four spaces, which MkDocs needs and GitHub does not."""
    lines = []
    missing = 0
    in_code = False
    for line in markdown.split("\n"):
        if line.startswith("```"):
            in_code = not in_code
        if line.startswith(" "):
            line = " " * missing + line
        elif line:
            item = None if in_code else ITEM.match(line)
            missing = 4 - item.end() if item else 0
        lines.append(line)
    return "\n".join(lines)


def on_page_content(html, page, **_):
    anchors[page.file.src_uri] = re.findall(r' id="([^"]+)"', html)


def on_post_build(**_):
    for source, target, anchor in wanted:
        if anchor not in anchors.get(target, []):
            log.warning(f"docs/{source} links to {target}#{anchor}, but that page has no such heading")
