"""django-oscar and Wagtail with their reads on a followed database. `project` is the site, which runs in its own environment."""
