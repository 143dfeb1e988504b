"""Tries the site that was built in HANDFAST_SITE, in Chromium."""

import functools
import os
import shutil
import threading
from collections.abc import Iterator
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import Page, expect, sync_playwright

# A busy host needs long for the search index.
TIMEOUT_MS = 120_000


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The site is below the server's root, as on most hosts for project pages."""
    handler = functools.partial(SimpleHTTPRequestHandler, directory=os.environ["HANDFAST_SITE"])
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/html/"
        server.shutdown()


@pytest.fixture(scope="module")
def page(url: str) -> Iterator[Page]:
    """Fails at its end if a script has failed, or if a page has made a request to another host."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(base_url=url)
        page.set_default_timeout(TIMEOUT_MS)
        expect.set_options(timeout=TIMEOUT_MS)
        requests: list[str] = []
        errors: list[str] = []
        page.context.on("request", lambda request: requests.append(request.url))
        page.on("pageerror", lambda error: errors.append(error.message))
        yield page
        browser.close()
    assert errors == []
    assert [request for request in requests if not request.startswith(url)] == []


def test_a_search_leads_to_the_answer(page: Page) -> None:
    page.goto("index.html")
    page.get_by_role("button", name="Search").first.click()
    page.get_by_placeholder("Search").fill("handler run twice")
    page.locator("ol a[href*='guarantees.html']", has_text="Can my handler run twice?").first.click()
    expect(page.locator("h1")).to_contain_text("Guarantees")


def test_the_chosen_language_stays_on_the_next_page(page: Page) -> None:
    page.goto("docs/guides/sending.html")
    tabs = page.locator(".tabbed-labels").first.locator("label")
    code = page.locator(".tabbed-block:visible").first
    expect(tabs).to_have_text(["Python", "Java", "Node", ".NET", "Rust"])
    expect(code).not_to_contain_text("SendAsync")
    tabs.get_by_text(".NET").click()
    expect(code).to_contain_text("SendAsync")
    page.goto("docs/guides/transactions.html")
    expect(code).to_contain_text("ReceiveAsync")


def test_the_picture_of_a_commit_loads(page: Page) -> None:
    page.goto("docs/getting-started/overview.html")
    assert page.locator("article img").evaluate("image => image.naturalWidth") > 0
