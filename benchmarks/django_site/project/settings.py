"""Oscar and Wagtail as their installation guides set them up. The databases and the router are those of docs/read-replica.md."""

import os
from pathlib import Path

import guide_settings
import oscar
from oscar.defaults import *  # noqa: F403

WORK_DIRECTORY = Path(os.environ["SITE_DIRECTORY"])

DATABASES = guide_settings.DATABASES
DATABASES["default"] |= {"PORT": os.environ["SITE_DATABASE_PORT"], "NAME": "shop", "USER": os.environ["SITE_DATABASE_USER"]}
DATABASES["replica"] |= {"PORT": os.environ["SITE_REPLICA_PORT"], "USER": os.environ["SITE_DATABASE_USER"]}
DATABASE_ROUTERS = guide_settings.DATABASE_ROUTERS

INSTALLED_APPS = [
    *oscar.INSTALLED_APPS,
    "django.contrib.postgres",
    "django.contrib.sitemaps",
    "sorl.thumbnail",
    "wagtail.test.demosite",
    "wagtail.contrib.forms",
    "wagtail.contrib.redirects",
    "wagtail.embeds",
    "wagtail.sites",
    "wagtail.users",
    "wagtail.snippets",
    "wagtail.documents",
    "wagtail.images",
    "wagtail.search",
    "wagtail.admin",
    "wagtail.api.v2",
    "wagtail",
    "rest_framework",
    "modelcluster",
    "taggit",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "oscar.apps.basket.middleware.BasketMiddleware",
    "django.contrib.flatpages.middleware.FlatpageFallbackMiddleware",
    "wagtail.contrib.redirects.middleware.RedirectMiddleware",
]
# Wagtail's demonstration site has models but no templates.
PAGE_TEMPLATE = """{% load wagtailcore_tags %}{{ page.title }} {{ page.body|richtext }} {{ page.tags.all|join:", " }}
{% for child in page.get_children.live.public|slice:":20" %}<a href="{% pageurl child %}">{{ child.title }}</a>{% endfor %}"""
PAGE_TEMPLATES = {f"demosite/{name}_page.html": PAGE_TEMPLATE for name in ("home", "blog_index", "blog_entry", "event_index", "event")}
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "OPTIONS": {
            "loaders": [
                (
                    "django.template.loaders.cached.Loader",
                    ["django.template.loaders.app_directories.Loader", ("django.template.loaders.locmem.Loader", PAGE_TEMPLATES)],
                )
            ],
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "oscar.apps.search.context_processors.search_form",
                "oscar.apps.checkout.context_processors.checkout",
                "oscar.apps.communication.notifications.context_processors.notifications",
                "oscar.core.context_processors.metadata",
            ],
        },
    }
]
AUTHENTICATION_BACKENDS = ["oscar.apps.customer.auth_backends.EmailBackend", "django.contrib.auth.backends.ModelBackend"]
HAYSTACK_CONNECTIONS = {"default": {"ENGINE": "haystack.backends.simple_backend.SimpleEngine"}}
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
EMAIL_BACKEND = "django.core.mail.backends.dummy.EmailBackend"
OSCAR_INITIAL_ORDER_STATUS = "Pending"
OSCAR_ORDER_STATUS_PIPELINE = {"Pending": ("Shipped", "Cancelled"), "Shipped": (), "Cancelled": ()}
WAGTAIL_SITE_NAME = "Shop"
WAGTAILADMIN_BASE_URL = "http://testserver"
WAGTAIL_ENABLE_UPDATE_CHECK = False
ALLOWED_HOSTS = ["testserver", "localhost"]
SECRET_KEY = "only for this benchmark"
SITE_ID = 1
ROOT_URLCONF = "urls"
STATIC_URL = "/static/"
MEDIA_URL = "/media/"
MEDIA_ROOT = WORK_DIRECTORY / "media"
TIME_ZONE = "Europe/Paris"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
