"""Seeded rows for Oscar. There is a customer for every 10 orders, and a product for every 20."""

import random
from collections.abc import Iterable
from datetime import timedelta
from decimal import Decimal
from typing import Any, Final

from django.apps import apps
from django.contrib.auth.models import User
from django.db import connection
from django.utils import timezone
from faker import Faker
from oscar.apps.catalogue.categories import create_from_breadcrumbs
from oscar.test import factories

rng: Final = random.Random(1)
# Accents and mixed case make the collation matter.
fake: Final = Faker(["fr_FR", "de_DE", "en_US"])
Faker.seed(1)


def insert(label: str, rows: Iterable[dict[str, Any]]) -> list[Any]:
    model = apps.get_model(label)
    return model.objects.bulk_create([model(**row) for row in rows], batch_size=1_000)


def price() -> Decimal:
    return Decimal(rng.randrange(199, 20_000)) / 100


def address(country: Any) -> dict[str, Any]:
    names = {"first_name": fake.first_name(), "last_name": fake.last_name()}
    return names | {"line1": fake.street_address(), "line4": fake.city(), "postcode": "75001", "country": country}


def fill(order_count: int) -> None:
    country = factories.CountryFactory(iso_3166_1_a2="FR", printable_name="France", is_shipping_country=True)
    User.objects.create_superuser("admin", "admin@example.com", "admin")
    people = ({"first_name": fake.first_name(), "last_name": fake.last_name()} for _ in range(order_count // 10))
    users = insert("auth.User", (names | {"username": f"user{n}", "email": f"user{n}@example.com"} for n, names in enumerate(people)))
    stock = fill_catalogue(order_count // 20)
    products = [record.product for record in stock]
    fill_customers(users, products, country)
    fill_orders(order_count, users, stock, country)
    fill_offers(products)


def fill_catalogue(product_count: int) -> list[Any]:
    """Returns the stock records."""
    trails = [f"{top} > {middle} > {fake.word()}" for top in ("Books", "Électronique") for middle in ("New", "Used") for _ in range(4)]
    categories = [create_from_breadcrumbs(trail) for trail in trails]
    classes = insert("catalogue.ProductClass", ({"name": name, "slug": name.lower()} for name in ("Book", "Device", "Shirt")))
    partners = insert("partner.Partner", ({"name": fake.company(), "code": f"partner-{n}"} for n in range(5)))
    texts = ({"title": fake.sentence(4), "description": fake.paragraph()} for _ in range(product_count))
    products = insert(
        "catalogue.Product",
        (text | {"slug": f"product-{n}", "upc": f"{n:012}", "product_class": rng.choice(classes)} for n, text in enumerate(texts)),
    )
    links = ({"product": product, "category": category} for product in products for category in rng.sample(categories, 2))
    insert("catalogue.ProductCategory", links)
    for product_class in classes:
        members = [product for product in products if product.product_class == product_class]
        for kind, value in (("text", fake.word), ("float", rng.random), ("date", fake.date_object)):
            attribute = product_class.attributes.create(name=kind, code=f"a_{kind}", type=kind)
            values = ({"product": product, "attribute": attribute, f"value_{kind}": value()} for product in members)
            insert("catalogue.ProductAttributeValue", values)
    pairs = ({"primary": product, "recommendation": rng.choice(products)} for product in products)
    insert("catalogue.ProductRecommendation", pairs)
    insert("analytics.ProductRecord", ({"product": product, "num_views": rng.randrange(1_000)} for product in products))
    records = ({"product": product, "partner_sku": product.upc, "price": price(), "num_in_stock": 100_000} for product in products)
    stock = insert("partner.StockRecord", (record | {"partner": rng.choice(partners)} for record in records))
    insert("partner.StockAlert", ({"stockrecord": record, "threshold": 5} for record in stock[::10]))
    return stock


def fill_customers(users: list[Any], products: list[Any], country: Any) -> None:
    insert("address.UserAddress", (address(country) | {"user": user, "hash": str(user.pk)} for user in users))
    insert("analytics.UserRecord", ({"user": user, "num_orders": 10, "total_spent": price()} for user in users))
    insert("communication.Notification", ({"recipient": user, "subject": fake.sentence(), "body": "Shipped"} for user in users * 3))
    insert("communication.Email", ({"user": user, "subject": fake.sentence(), "body_text": "Thank you"} for user in users * 3))
    insert("customer.ProductAlert", ({"user": user, "product": rng.choice(products)} for user in users))
    reviews = ({"user": user, "product": product} for user in users for product in rng.sample(products, 2))
    texts = {"title": "A review", "body": fake.paragraph(), "status": 1}
    insert("reviews.ProductReview", (review | texts | {"score": rng.randrange(6)} for review in reviews))
    wishlists = insert("wishlists.WishList", ({"owner": user, "key": f"w{user.pk}"} for user in users))
    wishes = ({"wishlist": wishlist, "product": product} for wishlist in wishlists for product in rng.sample(products, 3))
    insert("wishlists.Line", (wish | {"title": wish["product"].title} for wish in wishes))


def fill_orders(count: int, users: list[Any], stock: list[Any], country: Any) -> None:
    now = timezone.now()
    addresses = insert("order.ShippingAddress", (address(country) for _ in range(count)))
    baskets = insert("basket.Basket", ({"owner": rng.choice(users), "status": "Submitted"} for _ in range(count)))
    rows = []
    for number, (basket, shipping_address) in enumerate(zip(baskets, addresses, strict=True)):
        total = price()
        row = {"number": f"A{number}", "basket": basket, "user": basket.owner, "shipping_address": shipping_address, "site_id": 1}
        row |= {"total_incl_tax": total, "total_excl_tax": total, "status": rng.choice(["Pending", "Shipped", "Cancelled"])}
        rows.append(row | {"date_placed": now - timedelta(minutes=17 * (count - number))})
    orders = insert("order.Order", rows)
    items = [(order, record) for order in orders for record in rng.sample(stock, rng.randint(1, 3))]
    in_baskets = ({"basket": order.basket, "stockrecord": record, "product": record.product} for order, record in items)
    insert("basket.Line", (line | {"line_reference": str(line["product"].pk)} for line in in_baskets))
    lines = insert("order.Line", (order_line(order, record) for order, record in items))
    prices = ({"line": line, "order": line.order, "price_incl_tax": line.unit_price_incl_tax} for line in lines)
    insert("order.LinePrice", (row | {"price_excl_tax": row["price_incl_tax"]} for row in prices))
    (gift,) = insert("catalogue.Option", [{"name": "Gift", "code": "gift"}])
    insert("order.LineAttribute", ({"line": line, "option": gift, "type": "gift", "value": "For Zoë"} for line in lines[::3]))
    insert("order.OrderNote", ({"order": order, "message": "Leave it at the door"} for order in orders))
    insert("order.OrderStatusChange", ({"order": order, "new_status": order.status} for order in orders))
    (card,) = insert("payment.SourceType", [{"name": "Card", "code": "card"}])
    insert("payment.Source", ({"order": order, "source_type": card, "amount_debited": order.total_incl_tax} for order in orders))
    with connection.cursor() as cursor:
        cursor.execute("UPDATE basket_basket b SET date_created = o.date_placed FROM order_order o WHERE o.basket_id = b.id")


def order_line(order: Any, record: Any) -> dict[str, Any]:
    kinds = ("unit_price", "line_price", "line_price_before_discounts")
    prices = {f"{kind}_{tax}_tax": record.price for kind in kinds for tax in ("incl", "excl")}
    product = {"product": record.product, "title": record.product.title, "upc": record.product.upc}
    partner = {"partner": record.partner, "partner_sku": record.partner_sku, "stockrecord": record}
    return prices | product | partner | {"order": order, "num_allocated": 1}


def fill_offers(products: list[Any]) -> None:
    factories.create_offer(name="Everything")
    selection = factories.RangeFactory(name="Selection", is_public=True, products=products[::20])
    selection.included_categories.add(apps.get_model("catalogue.Category").objects.get(name="Books"))
    factories.create_offer(name="Selection", product_range=selection)
    factories.create_voucher()
