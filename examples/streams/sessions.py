"""Groups each user's page views into visits, and writes a visit to `visits` after 30 minutes of inactivity."""

from dataclasses import dataclass

from odradek.streams import Streams, Windowed, minutes, session


@dataclass(frozen=True)
class Visit:
    pages: int
    duration_ms: int


def to_visit(window: Windowed[str], pages: int) -> tuple[str, Visit]:
    return window.key, Visit(pages, window.end - window.start)


app = Streams("sessions", settings={"bootstrap.servers": "127.0.0.1:9092"})
views = app.stream("page-views", value=str).group_by_key()
views.windowed_by(session(minutes(30), grace=minutes(1)), emit="close").count("open-visits").to_stream().map(to_visit).to("visits")

if __name__ == "__main__":
    app.run()
