"""The suites of Apache's tests that run on every Kafka release, with minimums that all reach."""

from tests.support.local.apache_tests import Difference, Suite

SUITES = {
    "factory": Suite(
        "Tls1[23]SslFactoryTest",
        min_passed=44,
        min_calls={"RenewedTls.configure": 15, "RenewedTls.validateAlteredStores": 4},
        differences=[
            Difference(
                "RenewedTls is never rebuilt, as a new factory would not know the open connections",
                "SslEngineFactory not recreated",
                [f"Tls{it}SslFactoryTest.testReconfiguration" for it in (12, 13)],
            )
        ],
        mode="factory",
    ),
    "transport": Suite(
        r"Ssl\w*Transport\w+Test|Tls1[23]SelectorTest",
        min_passed=245,
        min_calls={
            "CheckedEngine.wrap": 5_000,
            "CheckedEngine.unwrap": 5_000,
            "RecordJoiner.withLargePackets": 10,
        },
        omitted={
            "Tls13SelectorTest.testCloseOldestConnection": "it is flaky in Kafka too: KAFKA-14249"
        },
    ),
    "sasl": Suite(
        "SaslAuthenticatorTest",
        min_passed=72,
        min_calls={"CheckedEngine.wrap": 500, "CheckedEngine.unwrap": 500},
        omitted={
            "SaslAuthenticatorTest.testRepeatedValidSaslPlainOverSsl": "it counts logins in 15 s"
        },
    ),
    # Lz4CompressionTest uses the streams directly, and so would bypass LimitedCodec.
    "codecs": Suite(
        "(Gzip|Snappy|Zstd)CompressionTest|ClientTelemetryUtilsTest",
        min_passed=18,
        min_calls={"LimitedCodec.wrapForInput": 20, "GzipMembers.open": 5, "SnappyBlocks.check": 2},
    ),
    # The thousands of cases of LegacyRecordTest never reach LimitedCodec either.
    "records": Suite(
        r"common\.record\.(internal\.)?(?!LegacyRecordTest)\w+Test|LogValidatorTest",
        min_passed=1_280,
        min_calls={"CheckedRecords.<init>": 1_000, "GzipMembers.open": 300},
        stops_clock=True,
    ),
}
