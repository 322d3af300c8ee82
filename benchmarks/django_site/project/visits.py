"""Requests to the site through Django's test client, which runs the real middleware, views and templates."""

import html
import itertools
import json
import random
import re
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import urljoin, urlsplit

from django.contrib.auth.models import User
from django.db import connections
from django.db.backends.utils import CursorWrapper
from django.test import Client
from django.urls import Resolver404, resolve
from oscar.apps.catalogue.models import Product
from oscar.apps.order.models import Order
from wagtail.test.demosite.models import BlogEntryPage

# A crawl follows the links of these pages. They include the searches and filters, which are forms and not links.
CUSTOMER_PAGES: Final = (
    "/catalogue/", "/search/?q=le", "/offers/", "/basket/", "/accounts/profile/", "/accounts/orders/?date_from=2020-01-01&order_number=A",
    "/catalogue/product-1_2/", "/pages/", "/pages/blog/", "/old/3",
    "/sitemap.xml", "/api/pages/?type=demosite.BlogEntryPage&fields=*&order=-date", "/api/pages/?search=news",
    "/api/pages/?descendant_of=3&order=title&offset=20", "/api/images/?fields=*", "/api/documents/",
)  # fmt: skip
STAFF_PAGES: Final = (
    "/dashboard/", "/dashboard/orders/?order_number=A1", "/dashboard/orders/?order_number=&name=ma&status=Shipped&product_title=e",
    "/dashboard/orders/statistics/?date_from=2020-01-01", "/dashboard/users/?email=user1&name=é&search=", "/dashboard/catalogue/?title=le",
    "/dashboard/catalogue/product-lookup/?q=de", "/dashboard/reviews/?keyword=review&status=1",
    *(f"/dashboard/reports/?report_type={kind}" for kind in ("order_report", "product_analytics", "user_analytics", "submitted_baskets")),
    "/admin/", "/admin/auth/user/?q=mar", "/admin/order/order/?o=2", "/admin/catalogue/product/?q=le",
    "/cms/", "/cms/pages/3/", "/cms/pages/4/", "/cms/pages/search/?q=news", "/cms/api/main/pages/?child_of=3&for_explorer=1",
    "/cms/choose-page/4/", "/cms/images/", "/cms/images/?tag=news", "/cms/documents/", "/cms/redirects/", "/cms/users/", "/cms/groups/",
    "/cms/workflows/list/", "/cms/tag-autocomplete/?term=n",
    *(f"/cms/reports/{name}/" for name in ("site-history", "workflow", "workflow_tasks", "aging-pages", "page-types-usage", "locked")),
)  # fmt: skip
# These end the session, or only repeat a list as a file. Django's admin has the same views for each of a hundred models.
SKIPPED_LINKS: Final = re.compile(r"logout|export=|download|^/(static|media|admin)/")
LINK: Final = re.compile(r'href="([^"#]+)|"detail_url": ?"([^"]+)')
TRADE_PAUSE_S: Final = 2.0


class Visitor:
    """Records each request's outcome and its statements to the replica."""

    def __init__(self, username: str) -> None:
        self.requests: list[dict[str, Any]] = []
        self._client = Client()
        self.user = User.objects.get(username=username)
        self._client.force_login(self.user)

    def request(self, url: str, form: dict[str, object] | None = None) -> str:
        """Returns the page after any redirects, or nothing if it fails."""
        statements: list[dict[str, str]] = []

        def record(execute: Callable[..., Any], template: str, parameters: Any, many: bool, context: dict[str, Any]) -> Any:
            text = template if parameters is None else context["connection"].ops.compose_sql(template, parameters)
            statement = {"template": template, "text": text}
            # The router repeats a rejected statement with a cursor of PostgreSQL.
            if not isinstance(context["cursor"].cursor, CursorWrapper):
                statements.append(statement)
            return execute(template, parameters, many, context)

        page, error = "", None
        try:
            with connections["replica"].execute_wrapper(record):
                response = self._client.get(url, follow=True) if form is None else self._client.post(url, form, follow=True)
                page = response.getvalue().decode(errors="replace")
        except Exception as failure:
            error = first_line(failure)
        self.requests.append({"url": url, "error": error, "statements": statements})
        return page

    def crawl(self, start_urls: Sequence[str]) -> None:
        """Request these pages, and one page of each other view to which they have a link."""
        linked: dict[object, str] = {}
        for url in start_urls:
            for groups in LINK.findall(self.request(url)):
                link = urljoin(url, html.unescape("".join(groups)).removeprefix("http://testserver"))
                if link.startswith("/") and not SKIPPED_LINKS.search(link):
                    linked.setdefault(view_of(link), link)
        for view in (None, *map(view_of, start_urls)):
            linked.pop(view, None)
        for link in linked.values():
            self.request(link)

    def buy(self, rng: random.Random) -> None:
        """Each step of a checkout reads what the step before it wrote."""
        products = rng.sample(list(Product.objects.values_list("pk", flat=True)[:100]), 2)
        for product_id in products:
            self.request(f"/basket/add/{product_id}/", {"quantity": 1})
        self.request("/checkout/shipping-address/", {"action": "ship_to", "address_id": self.user.addresses.first().pk})
        page = self.request("/checkout/preview/", {"action": "place_order"})
        order = Order.objects.using("default").filter(user=self.user).latest("pk")
        if set(order.lines.using("default").values_list("product_id", flat=True)) != set(products) or order.number not in page:
            self.requests[-1]["error"] = self.requests[-1]["error"] or "The confirmation does not show the new order."

    def publish(self, rng: random.Random) -> None:
        entry = BlogEntryPage.objects.get(slug=f"entry-{rng.randrange(50)}")
        entry.title = f"Édition {rng.random()}"
        entry.save_revision(user=self.user, log_action=True).publish(user=self.user)
        if entry.title not in self.request(entry.url):
            self.requests[-1]["error"] = self.requests[-1]["error"] or "The page does not show its new title."


def first_line(failure: Exception) -> str:
    return f"{type(failure).__name__}: {failure}".splitlines()[0]


def view_of(url: str) -> object:
    path = urlsplit(url).path
    try:
        match = resolve(path)
    except Resolver404:
        return None
    if match.url_name == "wagtail_serve":
        return path.count("/")
    return match.route


def browse(path: Path) -> None:
    """Write the requests of a customer and of an administrator to `path`, as JSON."""
    rng = random.Random(1)
    customer, administrator = Visitor("user1"), Visitor("admin")
    customer.buy(rng)
    customer.crawl(CUSTOMER_PAGES)
    administrator.publish(rng)
    administrator.crawl(STAFF_PAGES)
    path.write_text(json.dumps(customer.requests + administrator.requests))


def trade() -> None:
    """Place orders and publish pages until the process ends, and print a line for each."""
    rng = random.Random(2)
    editor = Visitor("admin")
    for number in itertools.count(2):
        customer = Visitor(f"user{2 + number % 50}")
        for visitor, act in ((customer, customer.buy), (editor, editor.publish)):
            try:
                act(rng)
                errors = [request["error"] for request in visitor.requests if request["error"]]
            except Exception as failure:
                errors = [first_line(failure)]
            visitor.requests.clear()
            print(errors[0] if errors else "done", flush=True)
            time.sleep(TRADE_PAUSE_S)
