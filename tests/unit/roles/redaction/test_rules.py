import base64
import re
import shutil
import string
import subprocess
from collections import Counter
from pathlib import Path

import pytest
import yaml
from hypothesis import assume, given
from hypothesis import strategies as st

from strongbox.operator_io.kafka_error_codes import KAFKA_ERROR
from strongbox.operator_io.secret_definition import MASK
from strongbox.roles.redaction.redactor_sources import Redactor
from strongbox.roles.redaction.rules import (
    RedactionRule,
    RedactionRuleError,
    extract_example_secrets,
    load_redaction_rules,
    redact_log_text,
)
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import examples
from tests.support.roles.redaction.lines import MASKED, UNCHANGED
from tests.support.roles.redaction.patterns import make_pattern, vary
from tests.support.roles.tls.keystores import java_compiles

DATA = Path(__file__).resolve().parents[3] / "data"
RULES = load_redaction_rules()


def digits(*lengths):
    return st.tuples(*(st.text("0123456789", min_size=n, max_size=n) for n in lengths)).map(list)


WORD = st.text(string.ascii_letters + string.digits, min_size=16, max_size=40)
# Any character but a line break, which ends a log line.
PASSWORD = st.text(st.characters(exclude_characters="\n", exclude_categories=["Cs"]), min_size=12)
BASE64 = st.binary(min_size=16, max_size=64).map(lambda data: base64.b64encode(data).decode())

# Each kind of secret: how it appears in a log, and which part must not survive.
KINDS = {
    "password": ("ssl.key.password=%s", PASSWORD),
    "password in a map": ("Map(listener.name.x.ssl.keystore.password -> %s", PASSWORD),
    "password in JSON": ('{"password": "%s"}', PASSWORD),
    "password as a value": ("ConfigEntry(name=ssl.key.password, value=%s", PASSWORD),
    "password that is refused": ("Invalid value %s for configuration ssl.key.password", PASSWORD),
    "password in SQL": ("ALTER USER 'a'@'%%' IDENTIFIED BY '%s'", PASSWORD),
    "password in SQL, without quotes": ("create user a identified by %s", WORD),
    "password in PostgreSQL": ("ALTER ROLE a PASSWORD '%s'", WORD),
    "salt in a name": ("column.mask.hash.SHA-256.with.salt.%s = a.b.c", WORD),
    "key in a header": ("X-Functions-Key: 4a7%s", WORD),
    "password in a URL": ("https://alice:%s@example.com/", WORD),
    "signature in a URL": ("https://example.com/a?x=1&sig=%s", WORD),
    "login module": ('PlainLoginModule required\n  username="a"\n  user_b="%s";', WORD),
    "private key": ("-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----", BASE64),
    "unfinished private key": ("-----BEGIN RSA PRIVATE KEY-----\nMIIE\n%s", BASE64),
    "bearer token": ("Bearer %s", WORD),
    "JSON web token": ("%s", WORD.map(lambda word: f"eyJ{word}.{word}.{word}")),
    "SCRAM salt": ("salt=%s,iterations=4096", BASE64),
    "SCRAM stored key": ("SCRAM-SHA-512=[stored_key=%s]", BASE64),
    "HMAC of a delegation token": ('"hmac":"%s"', BASE64),
    "Visa": ("%s", digits(3, 4, 4, 4).map(lambda part: "4" + " ".join(part))),
    "Mastercard": ("%s", digits(14).map(lambda part: f"55{part[0]}")),
    "American Express": ("%s", digits(2, 6, 5).map(lambda part: "37" + "-".join(part))),
    "e-mail address": ("%s", WORD.map(lambda word: f"{word}@mail.example.com")),
    "IBAN": ("%s", digits(2, 4, 4, 4, 4, 2).map(lambda part: "DE" + " ".join(part))),
}
# Typical text around a secret, and arbitrary text.
AROUND = st.one_of(st.text(st.characters(exclude_categories=["Cs"]), max_size=60), st.sampled_from([
    "[2026-12-17 05:56:19,123] ERROR validation of configProps {x=1, ",
    "java.lang.IllegalArgumentException: Invalid value ",
    "\n\tat kafka.server.KafkaConfig.fromProps(KafkaConfig.scala:57)\nCaused by: ",
]))  # fmt: skip
EDGE = st.sampled_from(list(" \n\t\"'()[]{}<>,;"))


@st.composite
def logged(draw, kind):
    """A text with a secret of that kind somewhere in it, and the secret."""
    form, secrets = KINDS[kind]
    secret = draw(secrets)
    before, after = draw(AROUND) + draw(EDGE), draw(EDGE) + draw(AROUND)
    assume(secret not in before + form + after)
    # Hypothesis also draws constants of the source. The names of Kafka's errors stay on purpose.
    assume(not re.search(KAFKA_ERROR, secret))
    return before + form % secret + after, secret


@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_of_secret_is_redacted_in_any_surrounding_text(kind):
    @examples(20)
    @given(logged(kind))
    def survives(case):
        text, secret = case
        assert secret not in redact_log_text(text, RULES)

    survives()


def test_ordinary_log_lines_are_unchanged():
    for line in (
        "[2026-12-17 05:56:19,123] INFO [KafkaServer id=1] started (kafka.server.KafkaServer)",
        "INFO Principal = User:demo is Denied operation = READ from host = 10.0.0.1 on resource",
        "java.lang.IllegalStateException: x\n\tat a.SecretToken.get(SecretToken.java:12)\n",
        "TopicAuthorizationException: Not authorized to access topics: [orders]",
        "ssl.keystore.type = PEM\n\tssl.key.password = \n\tzookeeper.session.timeout.ms = 18000\n",
        "sessionid = 0x100000b8e2f0001, negotiated timeout = 18000, zxid 0x100000004",
        "CN=kafka1.example.test,OU=brokers,O=payments, serial 4711, 1798761599999 ms",
    ):
        assert redact_log_text(line, RULES) == line


RULE = {"name": "customer", "pattern": r"(customer )\d+", "hides": "customer «4711»", "spares": "x"}


def write(folder, **changed):
    """Write a file with one valid rule plus the given changes; None omits a key."""
    parts = {key: value for key, value in (RULE | changed).items() if value is not None}
    lists = {key: [parts.pop(key)] for key in ("hides", "spares") if key in parts}
    path = folder / "rules.yaml"
    path.write_text(yaml.safe_dump([parts | lists], allow_unicode=True))
    return path


def test_custom_rules_are_added_to_the_defaults(tmp_path):
    rules = load_redaction_rules(write(tmp_path))
    assert rules[:-1] == RULES
    assert (
        redact_log_text("customer 4711, password=x", rules) == f"customer {MASK}, password={MASK}"
    )


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"pattern": "(customer"}, "rule 'customer' does not compile"),
        ({"pattern": ".*"}, "rule 'customer' could match everything"),
        ({"pattern": "x*"}, "rule 'customer' could match everything"),
        ({"pattern": r"\d+"}, "rule 'customer' could match everything"),
        ({"pattern": r"[a-z]{4}"}, "rule 'customer' could match everything"),
        ({"hides": None}, "rule 'customer' needs at least one test example in 'hides'"),
        ({"spares": None}, "rule 'customer' needs at least one test example .* in 'spares'"),
        ({"hides": "customer 4711"}, "rule 'customer' needs « and »"),
        ({"hides": "customer «1»"}, "rule 'customer' needs « and »"),
        ({"hides": "client «4711»"}, "rule 'customer' does not hide"),
        ({"spares": "customer 1"}, "rule 'customer' masks .*, which is listed in 'spares'"),
        ({"pattern": None}, "rule 'customer': pattern: Field required"),
        ({"replace": "x"}, "rule 'customer': replace: Extra inputs"),
        ({"name": "Customer 1"}, "rule 'Customer 1': name: "),
        ({"name": "passwords"}, "rule 'passwords' is defined 2 times"),
        ({"name": None}, "rule number 0: name: Field required"),
    ],
)
def test_invalid_or_overbroad_rule_is_refused_by_name(tmp_path, changed, reason):
    path = write(tmp_path, **changed)
    with pytest.raises(RedactionRuleError, match=reason) as refused:
        load_redaction_rules(path)
    assert all(line.startswith(f"{path}: ") for line in str(refused.value).splitlines())


@pytest.mark.parametrize("text", ["", "a: [", "- 1", "name: x", "\xff"])
def test_a_file_without_rules_is_refused(tmp_path, text):
    path = tmp_path / "rules.yaml"
    path.write_bytes(text.encode("latin-1"))
    with pytest.raises(RedactionRuleError, match=re.escape(str(path))):
        load_redaction_rules(path)
    with pytest.raises(RedactionRuleError, match="No such file"):
        load_redaction_rules(tmp_path / "none.yaml")


def test_redactor_install_folder_changes_when_the_redaction_rules_change():
    changed = RedactionRule.model_validate(RULE | {"hides": ["customer «4711»"], "spares": ["x"]})
    assert (
        Redactor(RULES).sources_and_rules_digest
        == Redactor(load_redaction_rules()).sources_and_rules_digest
    )
    assert Redactor((*RULES, changed)).directory != Redactor(RULES).directory


class Java:
    """The redactor as the services run it."""

    def __init__(self, folder, rules):
        subprocess.run(
            ["tar", "-xC", folder], input=Redactor(rules).build_source_archive(), check=True
        )
        # It needs log4j; tests/lab covers it.
        (folder / "strongbox/RedactingLayout.java").unlink()
        shutil.copy(DATA / "RedactLines.java", folder / "strongbox")
        sources = map(str, (folder / "strongbox").glob("*.java"))
        compiler = "jdk.compiler/com.sun.tools.javac.Main"
        subprocess.run(
            [*JAVA, "-m", compiler, "--release", "17", "-d", folder, *sources], check=True
        )
        self.process = subprocess.Popen(
            [*JAVA, "-cp", folder, "strongbox.RedactLines"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
        )  # fmt: skip

    def redact(self, text):
        return self._ask("redact", text)

    def apply_every_rule(self, text):
        return self._ask("apply-all", text)

    def classify(self, pattern, *texts):
        """Return masked, searched, skipped, leaked or slow for each text: see RedactLines.java."""
        return self._ask("classify", pattern, *texts).split()

    def _ask(self, command, *texts):
        words = [base64.b64encode(text.encode()).decode() for text in texts]
        self.process.stdin.write(" ".join([command, *words]) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline().rstrip("\n")
        return answer if answer.startswith("!") else base64.b64decode(answer).decode()


OWN_RULES = [
    RedactionRule(name=name, pattern=pattern, hides=(example,), spares=("x",))
    for name, pattern, example in (
        ("any-case", r"(?i)(kundennummer )\d{6,}", "KundenNummer «4711004711»"),
        ("not-ascii", r"(Schlüssel: |🔑)\w+", "Schlüssel: «kettle» 🔑«teapot»"),
        ("unicode-case", "(?iu:\u212aiosk-)\\d{4}", "kiosk-«4711»"),
    )
]
# It matches only what an earlier rule has written.
AFTER_MASK = RedactionRule(name="after-mask", pattern=r"(\*{8} cvv )\d+")


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    if not java_compiles():
        pytest.skip("no Java with a compiler")
    slow = RedactionRule(name="slow", pattern="(x+x+)+y", hides=("«xxxxy»",), spares=("x",))
    redactor = Java(tmp_path_factory.mktemp("java"), (*RULES, slow, *OWN_RULES, AFTER_MASK))
    yield redactor
    redactor.process.terminate()
    redactor.process.wait()


def test_java_and_python_redact_identically(java):
    @examples(200)
    @given(st.one_of([logged(kind) for kind in KINDS]))
    def agrees(case):
        assert java.redact(case[0]) == redact_log_text(case[0], RULES)

    agrees()


def test_java_redaction_that_times_out_withholds_the_text(java):
    assert java.redact("x" * 60 + " xxy").startswith("! ")
    assert java.redact("x") == "x"


def test_skipping_rules_gives_the_same_output_as_applying_every_rule(java):
    samples = [
        extract_example_secrets(example)[0]
        for rule in (*RULES, *OWN_RULES)
        for example in (*rule.hides, *rule.spares)
    ]

    @examples(40)
    @given(st.one_of([logged(kind) for kind in KINDS]), st.randoms(use_true_random=True))
    def agrees(case, random):
        for sample in (
            case[0],
            case[0].encode("ascii", "ignore").decode(),
            *random.sample(samples, 20),
        ):
            text = vary(random, sample)
            assert java.redact(text) == java.apply_every_rule(text)

    agrees()


def test_no_pattern_is_skipped_for_a_text_that_it_matches(java):
    outcomes = Counter()

    @examples(40)
    @given(st.randoms(use_true_random=True))
    def never_leaks(random):
        for _ in range(25):
            pattern, sample = make_pattern(random)
            texts = [vary(random, sample()) for _ in range(12)]
            for text, outcome in zip(texts, java.classify(pattern, *texts), strict=True):
                assert outcome != "leaked", (pattern, text)
                outcomes[outcome] += 1

    never_leaks()
    assert min(outcomes["masked"], outcomes["skipped"]) > 100


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        (f"={'|'.join(f'word{number}' for number in range(100))}", "word99"),
        (f"(?:{'|'.join(f'{number}-secret' for number in range(60))})=", "59-secret="),
        ("[ab]?" + "(?:a|b|c)" * 7 + "=", "cbacbac="),
        ("a(?:b|){9}c", "abbbbbbbbbc"),
        (r"(a)=\1", "a=a"),
        ("a(?i)b|c", "C"),
        ("(?x)a b # c", "ab"),
        ("a.b", "a😀b"),
    ],
    ids=lambda value: value[:20],
)
def test_pattern_beyond_the_prefilters_limits_or_syntax_is_applied(java, pattern, text):
    assert java.classify(pattern, text) == ["masked"]


def test_rule_is_applied_to_the_output_of_earlier_rules(java):
    assert java.redact("4111111111111111 cvv 123") == f"{MASK} cvv {MASK}"


@pytest.mark.parametrize("rule", [*RULES, *OWN_RULES[:2]], ids=lambda rule: rule.name)
def test_rule_is_skipped_for_an_ordinary_line(java, rule):
    line = (
        "[2026-12-17 05:56:19,123] INFO [LogLoader partition=orders-7, dir=/srv/strongbox/kafka/"
        "data] Loading producer state till offset 19999 (kafka.log.LogLoader)\n"
    )
    assert java.classify(rule.pattern, line) == ["skipped"]


@pytest.mark.parametrize("line", [*MASKED, *UNCHANGED])
def test_java_treats_the_lines_of_connectors_and_zookeeper_as_python_does(java, line):
    text, _ = extract_example_secrets(line)
    assert java.redact(text) == redact_log_text(text, RULES)


@pytest.mark.parametrize(
    "unit",
    ["a", "1", "4", " ", "\n", "-", "-----BEGIN PRIVATE KEY", "password", 'LoginModule required "',
     "a@", "@a.", "AB12", "4111 ", "://", "://a:", "://a:@", "jdbc:a/", "eyJa.", "salt=",
     "salt=[", '\\"', 'password\\', "password,a=,", "Invalid value ", " for configuration ",
     "grant ", "set role ", "create user '", "create user ' ", "password for '", "connect to '",
     "identified ", "IDENTIFIED WITH ", f"grant identified{' ' * 80}", f"password{' ' * 80}",
     "alter /*", "with.salt.", "x-", "x-key:", "=Key ", "session 2222222222222222 ", "2" * 18 + ",",
     "a token: the ", f"Invalid value for configuration {'a' * 60}"],
)  # fmt: skip
def test_default_rules_do_not_time_out_on_pathological_input(java, unit):
    # Enough repetitions to expose a rule with quadratic run time.
    assert not java.apply_every_rule(unit * min(5_000, 200_000 // len(unit))).startswith("!")


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
def test_default_rule_passes_the_validation_of_added_rules(rule):
    assert rule.validate_against_examples() == ""
