"""Lines as connectors, Kafka and ZooKeeper log them. « and » enclose what must be masked."""

SQL = [
    "skipped 'CREATE USER 'app'@'10.%' IDENTIFIED BY '«kettle»''",
    "CREATE USER `app`@`%` IDENTIFIED BY '«ket»\\'«tle2»', b IDENTIFIED BY '«teapot»'",
    "ALTER USER app IDENTIFIED WITH caching_sha2_password BY '«kettle»' REPLACE '«teapot»'",
    "ALTER USER 'a'@'%' IDENTIFIED WITH 'caching_sha2_password' AS '«$A$005$kettle»'",
    "ALTER USER a IDENTIFIED WITH caching_sha2_password AS «0x24412430303524»",
    "GRANT USAGE ON *.* TO 'a'@'%' IDENTIFIED BY PASSWORD '«*94BDCEBE19083CE2»'",
    "CREATE USER a IDENTIFIED VIA ed25519 USING PASSWORD('«kettle»')",
    "CREATE USER a IDENTIFIED VIA unix_socket OR ed25519 USING '«ZIgUREUg5PVgQ6»'",
    "ALTER USER a IDENTIFIED WITH p AS '«*94BDCE»', b IDENTIFIED BY '«kettle»'",
    "ALTER USER 'a'@'%' IDENTIFIED BY '«kettle»' PASSWORD  EXPIRE",
    "administer key management create keystore '/etc/wallet' identified by «kettle»",
    "SET PASSWORD FOR 'app'@'%' = '«kettle»'",
    "set password for app@localhost=old_password('«kettle»')",
    "UPDATE mysql.user SET authentication_string='«*94BDCEBE19083CE2»'",
    "syntax error near 'identified by '«kettle»'' at line 1",
    '{"ddl":"CREATE USER a\\nIDENTIFIED\\tBY \\"«kettle»\\""}',
    "ALTER USER app IDENTIFIED BY «kettle» REPLACE «teapot»",
    "alter user app identified by «kettle»",
    "create public database link l connect to app identified by «kettle» using 'db'",
    "grant connect to app identified by «kettle»",
    "ALTER USER app IDENTIFIED BY VALUES '«S:8F2D65FB5547B7»'",
    "ADMINISTER KEY MANAGEMENT ADD SECRET '«kettle»' FOR CLIENT 'a' IDENTIFIED BY «teapot»",
    "CREATE ROLE app WITH LOGIN PASSWORD '«kettle»' VALID UNTIL 'infinity'",
    "alter role app encrypted password '«SCRAM-SHA-256$4096:a2V0»'",
    "ALTER ROLE app PASSWORD E'«kettle»'",
    "ALTER ROLE app PASSWORD'«kettle»'",
    "ALTER ROLE app PASSWORD $pw$«kettle»$pw$",
    "CREATE USER MAPPING FOR a SERVER b OPTIONS (user 'a', password '«kettle»')",
    "CREATE USER a IDENTIFIED WITH sha256_hash BY '«0c26»' SALT '«teapot»'",
    "CREATE USER a SALT '«0c26»' HASH '«9f86d081»'",
    "CREATE USER app PASSWORD «Kettle1» NO FORCE_FIRST_PASSWORD_CHANGE",
    "CONNECT TO shop USER app USING «kettle»",
    "EXEC sp_addlogin 'app', '«kettle»'",
    "COPY t FROM 's3://b' ACCESS_KEY_ID 'a' SECRET_ACCESS_KEY '«kettle»'",
]
MASKED = [
    *SQL,
    "CREATE LOGIN app WITH PASSWORD = «0x0200A1B2» HASHED",
    "CREATE LOGIN app WITH PASSWORD =\n  N'«kettle»'",
    "create user a\n  identified\n  by\n  «kettle»\n  default tablespace users",
    "alter user a identified by '«kettle»'\n  replace '«teapot»'",
    "{column.mask.hash.v2.SHA-512.with.salt.«Kettle+4/7»=shop.users.phone, tasks.max=1}",
    '"column.mask.hash.MD5.with.salt.«kettle-secret»": "shop.users.phone"',
    "COLUMN_MASK_HASH_SHA_256_WITH_SALT_«kettle»=shop.users.phone",
    "headers = Accept:text/plain|X-Auth:«k3tt1e4711kettle»",
    "header.1.value = Splunk «6a174c20-f6de-a53c»",
    *(
        f"session=open, card=«{number}»"
        for number in (
            "2221000000000009", "2720990000000007", "2200000000000004", "30569309025904",
            "3530111333300000", "4111111111111111110", "501800000000000009", "621700000000000001",
            "675900000000000000", "6011000990139424", "62170000000000004",
        )
    ),
    "owner=«4111111111111111», visa-«5500000000000004», offset «3782 822463 10005»",
]  # fmt: skip
UNCHANGED = [
    "No table identified by shop.orders",
    "Failed to create topic identified by ID 7",
    "The row is identified by 'id'",
    "CREATE USER a IDENTIFIED WITH auth_socket",
    "CREATE USER a IDENTIFIED EXTERNALLY",
    "ALTER USER a IDENTIFIED BY RANDOM PASSWORD",
    "ALTER USER a PASSWORD EXPIRE INTERVAL 90 DAY",
    "CREATE TABLE t (`password` varchar(60) COMMENT 'old password', b char(9) DEFAULT 'x')",
    "Failed to set password for user bob, code=5",
    "Access denied for user 'app'@'db' (using password)",
    "Missing required configuration \"database.password\" which has no default value",
    "Unexpected token 'FROM'",
    "headers = X-Partition-Key: customer_id",
    # The sessions of ZooKeeper's first servers, after 35 days of uptime.
    *(
        f"Stat of the created znode at /brokers/ids/1 is: 25,25,1,0,0,{session},202,0,25"
        for session in ((server << 56) + (3_000_000_000 << 16) for server in range(1, 28))
    ),
    "owner '622000000000000001' does not match current session '6220000000000000012'",
    "ephemeralOwner = 3530000000000000001, sessionId=4000000000000000001",
    "producerId=4000000000000001, offset 5000000000000001, SCN: 30000000000001",
    "dirty ratio 0.4111111111111111, hash -4111111111111111110, at 20270104091241310",
]  # fmt: skip
