# SPDX-License-Identifier: Apache-2.0
"""Hooks of MkDocs, which build the site from pages that are written for GitHub.

Each fault is logged as a warning, and mkdocs.yml makes a warning fail the build.
"""

import json
import logging
import posixpath
import re
from pathlib import Path
from textwrap import indent

import yaml

log = logging.getLogger("mkdocs.plugins.picot")

ROOT = Path(__file__).parent.parent
LINK = re.compile(r"\]\(([^):#]*)(#[^)]*)?\)")  # URLs contain a colon, so they do not match
ITEM = re.compile(r"\d+\. |- ")
CODE = re.compile(r"(?ms)^( *)```\w*\n.*?^ *```$")
EXAMPLE = re.compile(r"\b(?:examples/[\w/-]+|deploy/demo)\.yaml")
VALUES = ROOT / "deploy/chart/values.yaml"

# The index splits names at the separator of mkdocs.yml, but the theme splits a query only at spaces and hyphens. Without
# this script, a search for spec.mtu would find nothing. It also removes the operators of the theme's query language.
SPLIT_QUERY = """<script>var __search = {transform: query => query.replace(/[-.=\\/"*+:^~]/g, " ").trim()}</script>"""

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
    if source == "README.md":
        markdown = markdown.replace("\n\n", f"\n\n{introduction()}\n\n", 1)
    markdown = LINK.sub(lambda link: resolve(link, source, config["repo_url"]), markdown)
    if source.startswith("guides/"):
        page.meta["tags"] = keywords(page.file.name, markdown)
        markdown = embed_examples(markdown, source)
    return indent_lists(markdown)


def keywords(name, markdown):
    """Returns the words of a guide's file name and title. The search ranks tags first, and so puts tasks before the reference."""
    title = markdown.partition("\n")[0]
    return sorted(set(re.findall(r"\w+", f"{name} {title}".lower())))


def introduction():
    """Returns the README's first paragraph, benefits, comparison, picture and status, with links that start from docs."""
    paragraphs = (ROOT / "README.md").read_text().split("\n\n")
    chosen = [paragraphs[1]]
    for start in "- **", "**Unlike", "![", "**Status":
        found = [paragraph for paragraph in paragraphs if paragraph.startswith(start)]
        if not found:
            log.warning(f"the home page needs a paragraph of README.md that begins with {start}")
        chosen += found[:1]
    return LINK.sub(lambda link: f"]({posixpath.relpath(link[1] or 'README.md', 'docs')}{link[2] or ''})", "\n\n".join(chosen))


def embed_examples(markdown, source):
    """Shows each example that a guide names, after the first block of code at or after that place."""
    result = ""
    shown = set()
    start = 0
    for block in CODE.finditer(markdown):
        text = markdown[start:block.end()]
        start = block.end()
        result += text
        for path in EXAMPLE.findall(text):
            if not (ROOT / path).exists():
                log.warning(f"docs/{source} applies {path}, which does not exist")
            elif path not in shown:
                shown.add(path)
                result += indent(f'\n\n```{{.yaml .embedded title="{path}"}}\n{(ROOT / path).read_text()}```', block[1])
    return result + markdown[start:]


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
    if page.file.src_uri.startswith("guides/"):
        check_examples(html, page.file)


def check_examples(html, file):
    """Warns of an example that the guide's commands use, but that the built page does not show."""
    commands = "".join(block[0] for block in CODE.finditer(Path(file.abs_src_path).read_text()))
    for path in set(EXAMPLE.findall(commands)):
        if f'<span class="filename">{path}</span>' not in html:
            log.warning(f"the site does not show {path} in docs/{file.src_uri}: check the indentation of its block")


def on_post_page(html, **_):
    return html.replace("</head>", SPLIT_QUERY + "</head>", 1)  # the theme reads it before any extra_javascript runs


def on_post_build(config, **_):
    for source, target, anchor in wanted:
        if anchor not in anchors.get(target, []):
            log.warning(f"docs/{source} links to {target}#{anchor}, but that page has no such heading")
    site = Path(config["site_dir"])
    check_search(json.loads((site / "search/search_index.json").read_text()))
    home = (site / "index.html").read_text()
    for file in "diagrams/overview.svg", "site.css":
        if f'"{file}"' not in home or not (site / file).exists():
            log.warning(f"the home page lacks {file}")


def check_search(index):
    """Warns if the search would not find a value of the chart, or a field by the last part of its name."""
    separator = re.compile(index["config"]["separator"])
    if "nodesAtOnce" not in separator.split("upgrade.nodesAtOnce=1"):
        log.warning("the search does not split names at . and =: correct its separator in mkdocs.yml")
    text = " ".join(entry["text"] for entry in index["docs"] if entry["location"].startswith("reference/values/"))
    for name in keys(yaml.safe_load(VALUES.read_text())):
        if name not in text:
            log.warning(f"the search does not find the chart's value {name} in docs/reference/values.md")


def keys(mapping):
    """Yields the keys of nested mappings."""
    for key, value in mapping.items():
        yield key
        if isinstance(value, dict):
            yield from keys(value)
