# What never stands in a log. Each rule has a name, a pattern, and examples that it must pass before
# anything is deployed. docs/log-redaction.md says how to add rules of your own.
#
# What a pattern finds becomes ********, but for its first group, which stays.
# hides:  texts of which the part between « and » must be gone afterwards
# spares: texts that must stay as they are
#
# The order matters: keys and login modules have many lines, and are found by how they begin.
# A pattern is tried at each character of each line, so it should fail at the first, as (?=[…]) does.

# Kafka quotes a rejected value before its name. This rule is first, as others may mask that name.
# The value has any length. The search ends at the third further "Invalid value", to stay linear.
- name: refused-passwords
  pattern: '(Invalid value )(?:(?:Invalid value )?(?:(?!Invalid value |<for-secret-name>)[\s\S])*+){1,3}+(?=<for-secret-name>)'
  hides:
    - 'ConfigException: Invalid value «kettle» for configuration ssl.key.password: too short'
    - "Invalid value «a for configuration b\nc» for configuration listener.name.x.ssl.keystore.password"
    - 'Invalid value «kettle» Invalid value x for configuration sink.privateKey'
    - 'Invalid value «kettle» for configuration "sink.ssl.key"'
  spares:
    - 'Invalid value -7 for configuration log.retention.ms: Value must be at least -1'
    - 'Invalid value -7 for configuration delegation.token.max.lifetime.ms'
    - 'Invalid value a.B for configuration key.converter: Class a.B could not be found.'

- name: private-keys
  pattern: '(-----BEGIN [A-Z0-9 ]*PRIVATE KEY)[^-]*+(?:-(?!----END)[^-]*+)*+(?:-----END [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----)?'
  hides:
    - |-
      -----BEGIN PRIVATE KEY-----
      «MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIB»
      -----END PRIVATE KEY-----
    - 'ssl.keystore.key=-----BEGIN EC PRIVATE KEY----- «MHcCAQEEIIrYSSNQFaA2Hwf583QmKbyuLQwMeU» '
    - "-----BEGIN ENCRYPTED PRIVATE KEY-----\n«MIHsMFcGCSqGSIb3DQEFDTBKMCkGCSqGSIb3DQEFDDAc»"
  spares:
    - "-----BEGIN CERTIFICATE-----\nMIIBszCCAVmgAwIBAgIUQ\n-----END CERTIFICATE-----"
    - No private key was found

- name: login-modules
  pattern: '(?i)(LoginModule\s+(?:required|requisite|sufficient|optional)\b\s*+)[^";]*+(?:"(?:[^"\\]|\\[\s\S])*+"?[^";]*+)*+'
  hides:
    - 'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user="«alice»";'
    - "ScramLoginModule required\n  username=\"«alice»\"\n  password=\"«a;b\\\"c»\"\n  tokenauth=true;"
    - 'PlainLoginModule required user_alice="«wonderland»'
  spares:
    - 'Unable to find LoginModule class: com.example.Missing'

# Debezium has a salt in a property's name. Its value, a list of columns, stays.
- name: salts-in-names
  pattern: '(?i)(<before-salt>)<salt>'
  hides:
    - 'column.mask.hash.v2.SHA-512.with.salt.«kettle» = shop.users.phone'
  spares:
    - 'hashed with salt. Done'

# Connectors log the statements that they skip or cannot parse. MySQL's REPLACE has the old password.
- name: sql-passwords
  pattern: '(?i)(<before-sql-password>)[^\n]++(?:\s{1,80}+replace\s{1,80}+[''"][^\n]*+)?'
  hides:
    - "CREATE USER 'bob'@'%' IDENTIFIED BY '«kettle»'"
    - 'alter user bob identified by «kettle» account unlock'
    - "ALTER ROLE bob WITH ENCRYPTED PASSWORD '«kettle»'"
  spares:
    - 'A replica is identified by its directory'
    - 'ALTER TABLE users ADD password VARCHAR(60)'

# The next rule has the headers that are named like a secret.
- name: http-credentials
  pattern: '(?i)(<before-http-credential>)[^\n]++'
  hides:
    - 'headers = Accept:text/plain|X-Functions-Key:«k3tt1e4711kettle»'
    - 'header.1.value = Token «k3tt1e4711kettle»'
  spares:
    - 'headers = X-Partition-Key: customer_id'

# To the end of the line, whatever stands there: a password may hold commas, braces and blanks.
# Only the name of a Kafka error ends it sooner, as a topic may be named like a secret.
# rules.py fills in the <placeholders>.
- name: passwords
  pattern: '(?i)(<secret-word>[\w.-]{0,60}+(?<!Exception)(?<!Error)(?<!\.java)(?<!\.scala)<not-after-kafka-error>["''\\]*+(?:,[ \t]?(?:["''\\]*+\w{1,30}+["''\\]*+[=:][^,\n]{0,30}+,[ \t]?)?["''\\]*+value["''\\]*+)?[ \t]*(?:=|:|-?>)[ \t]?+)(?!(?<=RequestHeader\(apiKey=)\w{1,40}+, apiVersion=)(?!<reason>)(?:(?![ =]?<kafka-error>)[^\n])++'
  hides:
    - 'Map(ssl.keystore.password -> «a, b -> c), d», log.retention.ms -> 1)'
    - '{ssl.key.password=«kettle}, x=», max.connections=5}'
    - '"password" : "«kettle»"'
    - 'DB_PASSWORD_PROD=«kettle»'
    - 'aws_secret_access_key: «wJalrXUtnFEMI/K7MDENG»'
    - 'password.encoder.secret = «kettle»'
    - 'Authorization: Basic «YWxpY2U6a2V0dGxl»'
    - 'keystore.key=«MIGHAgEAMBMGByqGSM49»'
    - '<password>«kettle»</password>'
    - '{\"password\":\"«kettle»\"}'
    - 'keyPass=«kettle», x'
    - 'basic.auth.user.info=«bob:kettle»'
    - 'azure.account.key=«a2V0dGxl»'
    - 'aad.auth.appkey = «a2V0dGxl»'
    - '{apiKey=«kettle», apiVersion=2}'
    - '-Dzookeeper.DigestAuthenticationProvider.superDigest=«super:D/InIHSb7yEEbrWz8b9l71RjZJU=»'
    - "AlterableConfig(name='ssl.keystore.password', configOperation=0, value='«kettle»')"
    - '{"name":"ssl.keystore.password","configOperation":0,"value":"«kettle»"}'
    - 'ConfigEntry(name=ssl.key.password, value=«kettle», source=DYNAMIC_BROKER_CONFIG)'
  spares:
    - 'org.apache.kafka.common.errors.TopicAuthorizationException: Not authorized to access: [orders]'
    - '	at org.apache.kafka.server.util.PasswordEncoder.decode(PasswordEncoder.java:57)'
    - Password authentication is off
    - 'ConfigEntry(name=log.retention.ms, value=1000, source=DYNAMIC_BROKER_CONFIG)'
    - 'a second pass: 17 segments'
    - '{api-tokens=UNKNOWN_TOPIC_OR_PARTITION}'
    - 'GROUP_AUTHORIZATION_FAILED: billing'
    - 'RequestHeader(apiKey=FETCH, apiVersion=17, clientId=billing)'
    - 'Could not validate the access token: the signature is wrong'

# The rule above spares the reason why a token failed. It may quote the token, so it is masked from
# the start of the first word that is not plain text, a number or a server.
- name: tokens-in-reasons
  pattern: '(?i)(: (?=<reason>)(?:(?!<random-word>|: <reason>)[^\n])*+)(?=<random-word>)[^\n]++'
  hides:
    - 'Could not validate the access token: unable to parse «k3ttle4711.a.b»'
  spares:
    - 'Could not validate the access token: it expired at 1798761599'
    - 'Failed to refresh the token: connection to login.example.test timed out'

# Up to the last @: whoever writes such a password may not know that it must be encoded. What looks
# like a port is one.
- name: url-passwords
  pattern: '(://[^/\s:]*:(?!\d{1,5}/)|jdbc:[^/\s]{0,99}/(?!/))\S{1,300}(?=@)'
  hides:
    - 'proxy https://bob:«kettle»@proxy.example.com:3128'
    - 'proxy https://bob:«k@ttle»@proxy'
    - 'proxy https://bob@example:«kettle»@proxy'
    - 'jdbc:postgresql://bob:«ket/tle»@db/orders'
    - 'jdbc:oracle:thin:bob/«kettle»@//db:1521/orders'
  spares:
    - 'http://proxy.example.com:3128/a@b'

- name: url-queries
  pattern: '(://[^\s?:]*+(?::(?!//)[^\s?:]*+)*+\?)[^\s"''\\]+'
  hides:
    - 'GET https://store.example.com/orders?sv=2024&sig=«a2V0dGxl%3D» failed'
    - '"https://store.example.com/?X-Amz-Signature=«6b6574746c65»"'
  spares:
    - 'see https://kafka.apache.org/documentation/#security?'

- name: tokens
  pattern: '(?=[ehABb])(?:eyJ[\w-]{6,}\.[\w-]+(?:\.[\w-]*)*+|hv[bs]\.[\w-]{12,}+|A(?:KIA|SIA)[0-9A-Z]{16}|AGE-SECRET-KEY-1[0-9A-Z]+|([Bb]earer )[\w.~+/=-]+)'
  hides:
    - '«eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbGljZSJ9.dozjgNryP4J3jVmNHl0w5N_XgL0n3I9P»'
    - 'key id «AKIAIOSFODNN7EXAMPLE»'
    - 'identity «AGE-SECRET-KEY-1QQQSYQCYQ5RQWZQFPG9SCRGWPUGPZYSNZS23V9CCRYDPK8QARC0S»'
    - 'sent Bearer «mF_9.B5f-4.1JqM»'
    - 'Vault took «hvs.CAESIJlWh0c9aQm4»'
  spares:
    - 'SASL mechanism OAUTHBEARER is not enabled'

# Beside the password itself: what it can be guessed from, and what delegation tokens are proven with.
- name: scram
  pattern: '(?i)(\b(?:salt|stored_?key|server_?key|server_?signature|client_?proof|hmac)["''\\]*+[ \t]*[=:][ \t]*["''\\]*+)(?:\[[^\]\n]*+|[\w+/=-]+)'
  hides:
    - 'SCRAM-SHA-512=[salt=«MTJ6ZmN5bTNwd2ttZHN0»,stored_key=«kF8rX2Jk0Zz/»,server_key=«Yw+8aQ==»,iterations=8192]'
    - '{"tokenId":"x","hmac":"«c2lnbmVkIGJ5IG1lIQ==»"}'
    - '{\"hmac\":\"«c2lnbmVkIGJ5IG1lIQ==»\"}'
    - 'RenewDelegationTokenRequestData(hmac=[«12, 34, -56»], renewPeriodMs=1)'
  spares:
    - 'SCRAM-SHA-512 needs at least 4096 iterations'

# Numbers that begin and are grouped as those of the card schemes. Times in milliseconds are not, nor
# are hexadecimal IDs, nor the decimal ones that rules.py describes.
- name: card-numbers
  pattern: '(?=[2-6])(?<!\d)(?<!0x)(?!<other-number>)[2-6]\d{3}(?:(?:[ -]?\d{4}){3}(?:[ -]?\d{1,3})?|(?<=3\d{3})[ -]?\d{6}[ -]?\d{4,5})(?![\da-f])'
  hides:
    - 'paid with «4111111111111111»'
    - 'paid with «5500 0000 0000 0004»,'
    - 'paid with «3782-822463-10005».'
    - 'paid with «30569309025904»'
    - 'paid with «6200000000000000003»'
  spares:
    - 'segment.ms 1798761599999, offset 123456789'
    - 'Expiring session 0x300002530890003, timeout of 30000ms exceeded'
    - 'Stat of the znode: 25,25,1,0,0,216172782500000001,202'
    - 'run 9e33040529565741e83525973'

# Who was refused something must be told, also when people log in by their addresses.
- name: e-mail-addresses
  pattern: '(?<!User:)(?<![^\s"''<>()\[\]{},;:=/])[^\s"''<>()\[\]{},;:=/@]+@[\w-]+(?:\.[\w-]+)+'
  hides:
    - 'from <«alice.b+c@mail.example.com»>'
    - 'user=«jörg@example.org»,'
  spares:
    - 'User:admin@operators is allowed'
    - 'Principal = User:anna@example.com is Denied operation = READ'

- name: ibans
  pattern: '[A-Z]{2}\d{2}(?<![A-Za-z0-9].{4})(?:[ -]?[A-Z0-9]{4}){2,7}(?:[ -]?[A-Z0-9]{1,3})?(?![A-Za-z0-9])'
  hides:
    - 'to «DE89370400440532013000»'
    - 'to «GB29 NWBK 6016 1331 9268 19»;'
    - 'to «NO93 8601 1117 947»'
  spares:
    - 'TLS_AES_256_GCM_SHA384 and PKCS12'
