"""Secrets are masked by their shape and by their value, and nothing else is."""

import os

import pytest

from splitbrain.cluster.agent.fatal_lines import fatal_lines
from splitbrain.cluster.message_points import find_points
from splitbrain.cluster.message_secrets import is_named_by_secret
from splitbrain.core.tcp_messages import Message, Recording
from splitbrain.util import masking, private_folder
from splitbrain.util.masking import learn_secrets, mask_pieces, mask_text, mask_value


@pytest.fixture(autouse=True)
def _nothing_learned(monkeypatch):
    known = masking._Known()
    monkeypatch.setattr(masking, "_get_known", lambda: known)
    masking._mask_short_text.cache_clear()
    yield
    masking._mask_short_text.cache_clear()


@pytest.mark.parametrize(
    "shape",
    [
        "redis-server --requirepass § --port 1",
        "requirepass §\nport 1",
        'masterauth "§"',
        "db --password=§ -v",
        "db --password '§' -v",
        "['db', '--password', '§']",
        "mysql -h db -p§ shop",
        "redis-cli -p 6379 -a § ping",
        "curl -s -u app:§ db",
        "cannot reach postgres://app:§@db:5432/shop",
        "redis://:§@db",
        "app:§@tcp(db)/shop",
        "host=db password=§ user=app",
        "Server=db;Pwd=§;Uid=app",
        "jdbc:mysql://db/shop?password=§&ssl=true",
        "connect(password='§')",
        '{"password": "§", "user": "app"}',
        "password: §",
        "password = §",
        "MYSQL_PWD=§ mysql",
        "VAULT_TOKEN=§",
        "DB_PW=§",
        "db --admin-pw § -v",
        "RABBITMQ_ERLANG_COOKIE=§",
        "CLIENT_SECRET=§",
        "STRIPE_KEY=§",
        "-Djavax.net.ssl.keyStorePassword=§",
        "AUTH §",
        "*5 $5 HELLO $1 3 $4 AUTH $7 default $9 §",
        r"b'*2\r\n$4\r\nAUTH\r\n$9\r\n§\r\n'",
        'ask("AUTH", "default", "§")',
        "Authorization: Bearer §\r\nHost: db",
        "create user app identified by '§'",
        "ALTER ROLE app PASSWORD '§'",
        "-----BEGIN PRIVATE KEY-----\n§\n-----END PRIVATE KEY-----",
    ],
)
def test_only_the_secret_of_a_shape_is_masked(shape):
    masked = shape.replace("§", "***")
    assert mask_text(shape.replace("§", "Quince9Lid")) == masked
    assert mask_text(masked) == masked
    assert mask_value({"text": shape.replace("§", "Quince9Lid")}) == {"text": masked}


@pytest.mark.parametrize(
    "text",
    [
        "password authentication failed for user app",
        "Access denied for user 'app'@'n1' (using password: YES)",
        "wrong password: try again",
        "NOAUTH Authentication required",
        "AUTH failed",
        "test <- n1  AUTH default: OK",
        "nonmonotonic-token: token=17 came after token=123456789",
        "unexpected token: banana",
        "--- PASS: TestLeader",
        "etcd --initial-cluster-token shelves --key-file /etc/k.pem --password-file /run/p",
        "PWD=/srv/App SSH_ASKPASS=/usr/bin/ask TLS_KEY=/etc/tls/n1.key ROUTING_KEY=invoices",
        "MYSQL_ALLOW_EMPTY_PASSWORD=yes key=invoices bypass=caches",
        "psql --no-password shop",
        "mysql -P3306 -p shop; mkdir -p /data",
        'connect(password=os.environ["DB"])',
        "db --password $DB_PASSWORD",
        "reply-lost@clients/n1/AUTH.default at http://n1:2379/a@b",
    ],
)
def test_other_text_stays(text):
    assert mask_text(text) == text


def test_the_words_of_a_command_are_masked_whole():
    argv = ["mysql", "-pa b", "--password", "c;d", "--secret=e f", "-P", "3306"]
    value = {"argv": argv, "env": {"DB_PASS": "g"}, "secret": 3, "verdicts": {"token": "valid"}}
    masked = ["mysql", "-p***", "--password", "***", "--secret=***", "-P", "3306"]
    assert mask_value(value) == {**value, "argv": masked, "env": {"DB_PASS": "***"}}


def test_a_learned_secret_is_masked_anywhere_and_in_any_spelling():
    learn_secrets({"DB_PASSWORD": 'Elm"/é 7x', "argv": ["--token", "swordfish"]})
    text = r'Elm"/é 7x Elm%22%2F%C3%A9%207x Elm\"/\u00e9 7x c3dvcmRmaXNo, swordfish'
    assert mask_text(text) == "*** *** *** ***, ***"
    pieces = [b"\xff one sword", b"fish\ntwo\nsword", b"fish"]
    assert b"".join(mask_pieces(pieces)) == b"\xff one ***\ntwo\n***"


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("assert 'Quince9Lid-...ch7Kettle' == 1", "assert '***...***' == 1"),
        ("Quince9… and Quince9Li…", "***… and ***…"),
        ("Quince9Lid is the host... not Birch7Kettle", None),
        ("bad header ... Birch7Kettle", "bad header ... ***"),
        ("Quin...ttle", None),
    ],
)
def test_what_a_cut_leaves_of_a_secret_is_masked(text, masked):
    learn_secrets({"password": "Quince9Lid-Birch7Kettle"})
    assert mask_text(text) == (masked or text)
    assert mask_value([text]) == [masked or text]


def test_a_secret_at_the_cut_of_a_daemons_last_line_is_masked():
    learn_secrets({"API_TOKEN": "Quince9Lid" * 40})
    summary = fatal_lines(b"cannot log in with " + b"Quince9Lid" * 40)
    assert mask_text(summary) == "cannot log in with ***..."


@pytest.mark.parametrize("password", ["1", "n1", "123456", "postgres", "invalid", "shop-db1"])
def test_a_common_password_is_masked_only_after_its_name(password):
    learn_secrets({"password": password})
    masking.add_names(["shop-db1"])
    text = "12:00:01.123456 postgres on n1 and shop-db1 is invalid"
    assert mask_text(f"{text} password={password}") == f"{text} password=***"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("*2 $4 AUTH $10 QuinceLid", "AUTH"),
        ("*3 $4 AUTH $7 default $5 guest", "AUTH.default"),
        ("GET /cart Authorization: Bearer QuinceLid", "GET.cart.Authorization"),
        ("login password QuinceLid", "login.password"),
        ("LOGIN Birch-Kettle", "LOGIN"),
        ("p postgres", "any"),
        ("user postgres database", "user.postgres.database"),
    ],
)
def test_no_point_is_named_by_a_secret(text, words):
    learn_secrets({"SPLITBRAIN_PASSWORD": "Birch-Kettle", "PGPASSWORD": "postgres"})
    ends = {"client": "clients", "server": "n1", "client_port": 1, "server_port": 2}
    (point,) = find_points([Recording((Message(**ends, is_reply=False, text=text),))] * 3).points
    assert point.name == f"clients/n1/{words}"
    assert not any(word in point.label for word in ("Quince", "guest", "Birch", "Kettle"))
    assert not is_named_by_secret(f"reply-lost@{point.name}")
    assert is_named_by_secret("reply-lost@clients/n1/LOGIN.Birch.Kettle")


@pytest.mark.parametrize("is_in_namespace", [False, True])
def test_private_folders_belong_to_the_caller_of_sudo(tmp_path, monkeypatch, is_in_namespace):
    owners = {}
    monkeypatch.setenv("SUDO_UID", "1234")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "lchown", lambda path, user, _: owners.update({path: user}))
    monkeypatch.setattr(private_folder, "is_in_user_namespace", lambda: is_in_namespace)
    made = [tmp_path / "store", tmp_path / "store/run"]
    private_folder.make_private_folder(made[-1])
    assert [path.stat().st_mode & 0o777 for path in made] == [0o700, 0o700]
    assert owners == ({} if is_in_namespace else dict.fromkeys(made, 1234))
