"""Seeded pages, images and documents for Wagtail's demonstration site. Its API also logs and indexes them."""

import io
from typing import Any, Final

from django.contrib.auth.models import User
from django.core.files.base import ContentFile
from django.core.files.images import ImageFile
from PIL import Image as Picture
from shop_content import fake, rng
from wagtail.contrib.redirects.models import Redirect
from wagtail.documents.models import Document
from wagtail.images.models import Image
from wagtail.models import Page, Site
from wagtail.test.demosite import models

ENTRY_COUNT: Final = 100
EVENT_COUNT: Final = 30
FILE_COUNT: Final = 25
TAGS: Final = ("news", "Été", "sale", "Zürich", "how-to")


def fill() -> None:
    editor = User.objects.get(username="admin")

    def publish(parent: Page, page: Page) -> Any:
        parent.add_child(instance=page)
        page.save_revision(user=editor, log_action=True).publish(user=editor)
        return page

    images = [create_image(number, editor) for number in range(FILE_COUNT)]
    for number in range(FILE_COUNT):
        Document.objects.create(title=fake.sentence(3), file=ContentFile(b"text", f"{number}.txt"), uploaded_by_user=editor)
    home = publish(Page.get_first_root_node(), models.HomePage(title="Shop", slug="shop"))
    Site.objects.update(root_page=home, hostname="testserver")
    blog = publish(home, models.BlogIndexPage(title="Blog"))
    events = publish(home, models.EventIndexPage(title="Events"))
    for number in range(ENTRY_COUNT):
        body = f'<p>{fake.paragraph(8)} <a linktype="page" id="{events.pk}">Events</a></p>'
        entry = models.BlogEntryPage(title=fake.sentence(4), slug=f"entry-{number}", body=body, date=fake.date_object(), owner=editor)
        entry.feed_image = rng.choice(images)
        entry.tags.add(*rng.sample(TAGS, 2))
        Redirect.add_redirect(f"/old/{number}", publish(blog, entry))
    for number in range(EVENT_COUNT):
        details = {"date_from": fake.date_object(), "audience": "public", "location": fake.city(), "cost": "Free"}
        event = publish(events, models.EventPage(title=fake.sentence(3), slug=f"event-{number}", **details))
        if number % 3 == 0:
            event.refresh_from_db()
            event.save_revision(user=editor, log_action=True)
            event.get_workflow().start(event, editor)


def create_image(number: int, editor: User) -> Image:
    content = io.BytesIO()
    Picture.new("RGB", (64, 48), (number, 0, 0)).save(content, "PNG")
    image = Image.objects.create(title=fake.sentence(2), file=ImageFile(content, f"{number}.png"), uploaded_by_user=editor)
    image.tags.add(rng.choice(TAGS))
    return image
