"""Apache's own tests of Kafka 3 pass with strongbox's classes, except for listed differences."""

import pytest

from lab.dist.__main__ import KAFKA_3
from tests.support.execution.thorough import takes_long
from tests.support.local.apache_suites import SUITES
from tests.support.local.apache_tests import Difference, Harness, Suite

_UNRESOLVED = Difference(
    "references to files and variables stay unresolved, which fixes CVE-2026-112375",
    "${test:",
    [
        "ConfigTransformerTest.testReplaceMultipleVariablesWithoutPathInValue",
        "ConfigTransformerTest.testReplaceVariable",
        "ConfigTransformerTest.testReplaceVariableNoPath",
        "ConfigTransformerTest.testReplaceVariableWithTTL",
        "ConfigTransformerTest.testReplaceMultipleVariablesInValue",
        "ConfigTransformerTest.testSingleLevelOfIndirection",
    ],
)
_REWORDED = Difference(
    "ByteBufferAccessor refuses a truncated array too, but in other words",
    "bytes were to come",
    [
        "ByteBufferAccessorTest.testReadArray",
        "ByteBufferAccessorTest.testReadString",
        "RequestContextTest.testInvalidRequestForByteArray",
        "RequestResponseTest.testInvalidSaslAuthenticateRequest",
        "RequestResponseTest.testInvalidSaslHandShakeRequest",
        "RequestResponseTest.testInvalidTaggedFieldsWithSaslAuthenticateRequest",
    ],
)
_REUSED = Difference(
    "a closed authorizer cannot be configured again, which no broker does",
    "RejectedExecutionException",
    [
        "AuthorizerTest.testThrowsOnAddPrefixedAclIfInterBrokerProtocolVersionTooLow",
        "AuthorizerTest.testWritesExtendedAclChangeEventIfInterBrokerProtocolNotSet",
        "AuthorizerTest.testWritesExtendedAclChangeEventWhenInterBrokerProtocolAtLeastKafkaV2",
        "AuthorizerTest.testWritesLiteralAclChangeEventWhenInterBrokerProtocolIsKafkaV2",
        "AuthorizerTest.testWritesLiteralWritesLiteralAclChangeEventWhenInterBrokerProtocol"
        "LessThanKafkaV2eralAclChangesForOlderProtocolVersions",
    ],
)
_SUITES = {
    "requests": Suite(
        r"common\.(protocol|message|requests)\.[\w.]+Test|ConfigTransformerTest",
        min_passed=530,
        min_calls={"ByteBufferAccessor.<init>": 1_000, "ConfigTransformer.transform": 8},
        differences=[_UNRESOLVED, _REWORDED],
        # Kafka's jar relocates the OpenTelemetry classes that they use.
        broken=[f"PushTelemetryRequestTest.testMetricsDataCompression#{it}" for it in range(1, 6)],
    ),
    "authorizers": Suite(
        "(Standard)?AuthorizerTest",
        min_passed=95,
        min_calls={"Rights.authorize": 50, "RightsInZookeeper.authorize": 50},
        differences=[_REUSED],
    ),
    **SUITES,
}


@pytest.fixture(scope="module")
def harness(tmp_path_factory):
    return Harness.build(KAFKA_3, tmp_path_factory.mktemp("apache"))


@takes_long
@pytest.mark.parametrize("subject", _SUITES)
def test_only_the_listed_cases_differ_from_stock_kafka(harness, subject, tmp_path):
    harness.check(_SUITES[subject], tmp_path)
