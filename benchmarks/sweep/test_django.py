"""A migration of Django that has failed can run again. Each run has a new database."""

import django
import psycopg
from applications import postgres_url
from django.conf import settings
from django.core.management import call_command
from django.db import connection
from systems import new_invoice

DATABASE = {"ENGINE": "django.db.backends.postgresql", "USER": "postgres"}
settings.configure(INSTALLED_APPS=["applications.notes"], DATABASES={"default": DATABASE})
django.setup()


def test_django(splitbrain):
    with splitbrain.start(system="postgres", nodes=1, workload="none") as cluster:
        address, name = cluster.address("n1"), f"notes_{new_invoice()}"
        with psycopg.connect(postgres_url(address), autocommit=True) as server:
            server.execute(f"CREATE DATABASE {name}")
        connection.settings_dict.update(HOST=address, NAME=name)

        # Django raises this from any error of the table in which it records migrations.
        with cluster.attempt(ignoring=django.db.DatabaseError):
            call_command("migrate", verbosity=0)
        connection.close()
        call_command("migrate", verbosity=0)
        assert "notes_note" in connection.introspection.table_names()
        connection.close()
