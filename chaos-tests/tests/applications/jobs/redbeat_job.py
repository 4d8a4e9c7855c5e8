"""RedBeat: each item is a new hourly schedule that is due at once. A Celery worker runs it."""

from datetime import timedelta

from celery.schedules import schedule
from celery_job import app
from redbeat import RedBeatSchedulerEntry
from talk import TAG, serve

# The default is five times the polling interval, which this test shortens.
app.conf.redbeat_lock_timeout = 30
if TAG:
    app.conf.redbeat_key_prefix = TAG


def send(number):
    hour = timedelta(hours=1)
    entry = RedBeatSchedulerEntry(
        f"square-{number}", "square", schedule(hour, app=app), args=[number], app=app
    )
    entry.last_run_at = app.now() - hour
    entry.save()


if __name__ == "__main__":
    serve(send=send)
