"""Entries of access_acls with which brokers refuse a producer ID, and with which they give one."""

READERS = (
    {"consumes": "ids"},
    {"may": ["Describe, DescribeConfigs topic *", "Describe group *", "Describe cluster"]},
    {"may": ["Create, Alter, Delete topic ids-*", "All group *", "Alter, Create cluster"]},
    {"consumes": "ids", "transactions": "ids-*"},
    {"produces": "ids", "may_not": "Write topic ids"},
    {"produces": ["ids", "ids-*"], "may_not": "All topic id*"},
    {"produces": "*", "may_not": "Write topic *"},
    {"idempotent": True, "may_not": "All cluster"},
)
WRITERS = (
    {"produces": "ids"},
    {"may": "Write topic ids-*"},
    {"may": "All topic *"},
    {"may": "All cluster"},
    {"consumes": "ids", "idempotent": True},
    {"produces": "ids", "may_not": "IdempotentWrite cluster"},
    {"produces": "ids*", "may_not": ["Write topic ids", "Write topic ids-*"]},
    {"produces": "*", "may_not": "Write topic ids*"},
    {"produces": ["ids", "others"], "may_not": "Write topic ids"},
    {"produces": "ids", "may_not": "Write topic ids from 192.0.2.7"},
)
