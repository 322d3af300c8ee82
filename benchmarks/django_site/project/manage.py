"""Django's commands, and the site's own: `fill ORDERS`, `browse FILE` and `trade`."""

import os
import sys
from pathlib import Path

import django
from django.core.management import execute_from_command_line


def main() -> None:
    os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
    django.setup()
    # These modules import models, which needs the setup.
    import shop_content
    import visits
    import wagtail_content

    match sys.argv[1:]:
        case ["fill", order_count]:
            shop_content.fill(int(order_count))
            wagtail_content.fill()
        case ["browse", path]:
            visits.browse(Path(path))
        case ["trade"]:
            visits.trade()
        case _:
            execute_from_command_line()


if __name__ == "__main__":
    main()
