"""A Django site whose every request queries the database."""

from actions import act
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path


def view(_request, action):
    done = act(action)
    with connection.cursor() as cursor:
        return HttpResponse(cursor.execute("SELECT %s", [done]).fetchone()[0])


settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    DEBUG_PROPAGATE_EXCEPTIONS=True,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
urlpatterns = [path("<action>", view)]
application = get_wsgi_application()
