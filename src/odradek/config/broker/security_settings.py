"""Broker settings for the authorizer, TLS, SASL and delegation tokens.

A setting that this version does not implement is REFUSED, so only its default is accepted. The few INERT ones have further values that
change nothing here; `security_support` lists them.
"""

from __future__ import annotations

from odradek.config.declaration import (
    HIGH,
    INERT,
    LOW,
    PER_BROKER,
    REFUSED,
    boolean,
    class_name,
    double,
    integer,
    listing,
    long,
    optional_integer,
    optional_string,
    password,
    short,
    string,
)
from odradek.config.validators import NonNull, OneOf, OneOfAnyCase

AUTHORIZER_CLASS_NAME = string(
    "authorizer.class.name",
    "",
    "Set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs; if empty, every operation is allowed.",
    importance=LOW,
    validator=NonNull(),
)

# Kafka's only built-in authorizer. `odradek.security` implements its rules.
STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

PRINCIPAL_BUILDER_CLASS = class_name(
    "principal.builder.class",
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    "The Java class that builds the principal of a connection.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SECURITY_PROVIDERS = optional_string("security.providers", "Java classes that add security algorithms.", importance=LOW, effect=REFUSED)

DELEGATION_TOKEN_SECRET_KEY = password(
    "delegation.token.secret.key", "The secret that signs delegation tokens; they are disabled if it is not set."
)

DELEGATION_TOKEN_EXPIRY_TIME_MS = long(
    "delegation.token.expiry.time.ms",
    86_400_000,
    "How long a delegation token is valid before it has to be renewed.",
    minimum=1,
)

DELEGATION_TOKEN_MAX_LIFETIME_MS = long(
    "delegation.token.max.lifetime.ms", 604_800_000, "How long a delegation token can be renewed.", minimum=1
)

DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS = long(
    "delegation.token.expiry.check.interval.ms",
    3_600_000,
    "How often expired delegation tokens are removed.",
    importance=LOW,
    minimum=1,
)

SASL_ENABLED_MECHANISMS = listing("sasl.enabled.mechanisms", ("GSSAPI",), "The SASL mechanisms a client may choose from.", scope=PER_BROKER)

SASL_MECHANISM_CONTROLLER_PROTOCOL = string(
    "sasl.mechanism.controller.protocol",
    "GSSAPI",
    "The SASL mechanism that nodes use to authenticate to controllers.",
    importance=HIGH,
)

SASL_MECHANISM_INTER_BROKER_PROTOCOL = string(
    "sasl.mechanism.inter.broker.protocol",
    "GSSAPI",
    "The SASL mechanism that brokers use to authenticate to each other.",
    scope=PER_BROKER,
)

SASL_JAAS_CONFIG = password(
    "sasl.jaas.config", "The JAAS configuration: the accepted users, and this node's own credentials.", scope=PER_BROKER
)

SASL_CLIENT_CALLBACK_HANDLER_CLASS = class_name(
    "sasl.client.callback.handler.class", None, "The Java class that gives a SASL client its credentials.", effect=REFUSED
)

SASL_SERVER_CALLBACK_HANDLER_CLASS = class_name(
    "sasl.server.callback.handler.class", None, "The class that checks credentials. Only Apache Kafka's built-in handlers are supported."
)

SASL_SERVER_MAX_RECEIVE_SIZE = integer(
    "sasl.server.max.receive.size", 524_288, "The maximum size of a SASL message before the client has authenticated."
)

SASL_LOGIN_CLASS = class_name("sasl.login.class", None, "The Java class that implements the SASL login.", effect=REFUSED)

SASL_LOGIN_CALLBACK_HANDLER_CLASS = class_name(
    "sasl.login.callback.handler.class", None, "The Java class that provides this node's SASL login credentials.", effect=REFUSED
)

SASL_LOGIN_CONNECT_TIMEOUT_MS = optional_integer(
    "sasl.login.connect.timeout.ms", "The connection timeout for the token endpoint.", importance=LOW, effect=REFUSED
)

SASL_LOGIN_READ_TIMEOUT_MS = optional_integer(
    "sasl.login.read.timeout.ms", "The read timeout for the token endpoint.", importance=LOW, effect=REFUSED
)

SASL_LOGIN_REFRESH_WINDOW_FACTOR = double(
    "sasl.login.refresh.window.factor",
    0.8,
    "The fraction of a token's lifetime after which it is refreshed.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SASL_LOGIN_REFRESH_WINDOW_JITTER = double(
    "sasl.login.refresh.window.jitter", 0.05, "The random jitter of the token refresh time.", scope=PER_BROKER, effect=REFUSED
)

SASL_LOGIN_REFRESH_MIN_PERIOD_SECONDS = short(
    "sasl.login.refresh.min.period.seconds", 60, "The minimum time between two renewals of a token.", scope=PER_BROKER, effect=REFUSED
)

SASL_LOGIN_REFRESH_BUFFER_SECONDS = short(
    "sasl.login.refresh.buffer.seconds",
    300,
    "A token is refreshed at least this long before it expires.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SASL_LOGIN_RETRY_BACKOFF_MS = long(
    "sasl.login.retry.backoff.ms", 100, "The initial backoff after a failed login.", importance=LOW, effect=REFUSED
)

SASL_LOGIN_RETRY_BACKOFF_MAX_MS = long(
    "sasl.login.retry.backoff.max.ms", 10_000, "The maximum backoff after a failed login.", importance=LOW, effect=REFUSED
)

SASL_KERBEROS_SERVICE_NAME = optional_string(
    "sasl.kerberos.service.name", "The Kerberos service name: the first part of the nodes' principal.", scope=PER_BROKER
)

SASL_KERBEROS_KINIT_CMD = string(
    "sasl.kerberos.kinit.cmd", "/usr/bin/kinit", "The path of Kerberos's kinit.", scope=PER_BROKER, effect=REFUSED
)

SASL_KERBEROS_MIN_TIME_BEFORE_RELOGIN = long(
    "sasl.kerberos.min.time.before.relogin",
    60_000,
    "The minimum time between two renewals of a Kerberos ticket.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SASL_KERBEROS_TICKET_RENEW_JITTER = double(
    "sasl.kerberos.ticket.renew.jitter",
    0.05,
    "The random jitter of the Kerberos ticket renewal time.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SASL_KERBEROS_TICKET_RENEW_WINDOW_FACTOR = double(
    "sasl.kerberos.ticket.renew.window.factor",
    0.8,
    "The fraction of a Kerberos ticket's lifetime after which it is renewed.",
    scope=PER_BROKER,
    effect=REFUSED,
)

SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES = listing(
    "sasl.kerberos.principal.to.local.rules",
    ("DEFAULT",),
    "Rules that map Kerberos principals to short user names.",
    scope=PER_BROKER,
)

SASL_OAUTHBEARER_JWT_RETRIEVER_CLASS = class_name(
    "sasl.oauthbearer.jwt.retriever.class",
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
    "The Java class that fetches tokens.",
    effect=REFUSED,
)

SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS = class_name(
    "sasl.oauthbearer.jwt.validator.class",
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "The class that validates tokens. Only DefaultJwtValidator and BrokerJwtValidator are supported.",
)

SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL = optional_string(
    "sasl.oauthbearer.token.endpoint.url", "The URL of the OAuth token endpoint.", effect=REFUSED
)

SASL_OAUTHBEARER_SCOPE = optional_string("sasl.oauthbearer.scope", "The scope to request with a token.", effect=REFUSED)

SASL_OAUTHBEARER_SCOPE_CLAIM_NAME = string(
    "sasl.oauthbearer.scope.claim.name", "scope", "The claim of a token that holds its scope.", importance=LOW, effect=INERT
)

SASL_OAUTHBEARER_SUB_CLAIM_NAME = string(
    "sasl.oauthbearer.sub.claim.name", "sub", "The claim of a token that names the user.", importance=LOW
)

SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS = integer(
    "sasl.oauthbearer.clock.skew.seconds", 30, "How far the clocks of issuer and broker may differ.", importance=LOW
)

SASL_OAUTHBEARER_EXPECTED_AUDIENCE = listing(
    "sasl.oauthbearer.expected.audience",
    (),
    "The accepted audiences. If empty, a signed token with an `aud` claim is rejected.",
    importance=HIGH,
)

SASL_OAUTHBEARER_EXPECTED_ISSUER = optional_string(
    "sasl.oauthbearer.expected.issuer", "The issuer a token has to come from.", importance=HIGH
)

SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE = boolean(
    "sasl.oauthbearer.allow.unverified.audience",
    False,
    "Whether a signed token may have any audience if no audience is expected. An explicit false makes the expected audience mandatory.",
)

SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER = boolean(
    "sasl.oauthbearer.allow.unverified.issuer",
    False,
    "Whether a listener with a JWKS may lack an expected issuer. It then accepts every issuer that signs with those keys.",
)

SASL_OAUTHBEARER_JWKS_ENDPOINT_URL = optional_string(
    "sasl.oauthbearer.jwks.endpoint.url", "The URL of the JWKS, which has the keys that verify tokens."
)

SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS = long(
    "sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000, "How often the JWKS is refreshed.", importance=LOW
)

SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MS = long(
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    100,
    "The initial backoff after a failed JWKS request.",
    importance=LOW,
    effect=REFUSED,
)

SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MAX_MS = long(
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    10_000,
    "The maximum backoff after a failed JWKS request.",
    importance=LOW,
    effect=REFUSED,
)

SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID = optional_string(
    "sasl.oauthbearer.client.credentials.client.id", "The OAuth client id of this node.", effect=REFUSED
)

SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET = password(
    "sasl.oauthbearer.client.credentials.client.secret", "The OAuth client secret of this node.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_ALGORITHM = string(
    "sasl.oauthbearer.assertion.algorithm",
    "RS256",
    "The algorithm that signs the assertion in a token request.",
    effect=REFUSED,
    validator=OneOfAnyCase(("ES256", "RS256")),
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_AUD = optional_string(
    "sasl.oauthbearer.assertion.claim.aud", "The audience claim of the assertion.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_EXP_SECONDS = integer(
    "sasl.oauthbearer.assertion.claim.exp.seconds",
    300,
    "How long the assertion is valid.",
    importance=LOW,
    effect=REFUSED,
    minimum=0,
    maximum=86_400,
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_ISS = optional_string(
    "sasl.oauthbearer.assertion.claim.iss", "The issuer claim of the assertion.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_JTI_INCLUDE = boolean(
    "sasl.oauthbearer.assertion.claim.jti.include", False, "Whether the assertion includes a unique id (jti).", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_NBF_SECONDS = integer(
    "sasl.oauthbearer.assertion.claim.nbf.seconds",
    60,
    "How long before its creation the assertion becomes valid (nbf).",
    importance=LOW,
    effect=REFUSED,
    minimum=0,
    maximum=3600,
)

SASL_OAUTHBEARER_ASSERTION_CLAIM_SUB = optional_string(
    "sasl.oauthbearer.assertion.claim.sub", "The subject claim of the assertion.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_FILE = optional_string(
    "sasl.oauthbearer.assertion.file", "A file that contains a pre-generated assertion.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_PRIVATE_KEY_FILE = optional_string(
    "sasl.oauthbearer.assertion.private.key.file", "The private key that signs the assertion.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_PRIVATE_KEY_PASSPHRASE = password(
    "sasl.oauthbearer.assertion.private.key.passphrase", "The passphrase of the assertion's private key.", effect=REFUSED
)

SASL_OAUTHBEARER_ASSERTION_TEMPLATE_FILE = optional_string(
    "sasl.oauthbearer.assertion.template.file", "A file with further claims of the assertion.", effect=REFUSED
)

SSL_CLIENT_AUTH = string(
    "ssl.client.auth",
    "none",
    "Whether clients must present a certificate (mTLS).",
    scope=PER_BROKER,
    validator=OneOf(("required", "requested", "none")),
)

SSL_KEYSTORE_LOCATION = optional_string(
    "ssl.keystore.location", "The keystore file with this node's key and certificate.", scope=PER_BROKER
)

SSL_KEYSTORE_PASSWORD = password("ssl.keystore.password", "The password of the keystore.", scope=PER_BROKER)

SSL_KEYSTORE_TYPE = string("ssl.keystore.type", "JKS", "The file format of the keystore.", scope=PER_BROKER)

SSL_KEYSTORE_KEY = password("ssl.keystore.key", "This node's private key, in PEM.", scope=PER_BROKER)

SSL_KEYSTORE_CERTIFICATE_CHAIN = password("ssl.keystore.certificate.chain", "This node's certificates, in PEM.", scope=PER_BROKER)

SSL_KEY_PASSWORD = password("ssl.key.password", "The password of the private key.", scope=PER_BROKER)

SSL_TRUSTSTORE_LOCATION = optional_string(
    "ssl.truststore.location", "The truststore file with the certificates that this node trusts.", scope=PER_BROKER
)

SSL_TRUSTSTORE_PASSWORD = password("ssl.truststore.password", "The password of the truststore.", scope=PER_BROKER)

SSL_TRUSTSTORE_TYPE = string("ssl.truststore.type", "JKS", "The file format of the truststore.", scope=PER_BROKER)

SSL_TRUSTSTORE_CERTIFICATES = password("ssl.truststore.certificates", "The certificates this node trusts, in PEM.", scope=PER_BROKER)

SSL_PROTOCOL = string("ssl.protocol", "TLSv1.3", "With TLSv1.2, connections that this node opens do not use TLS 1.3.", scope=PER_BROKER)

SSL_ENABLED_PROTOCOLS = listing("ssl.enabled.protocols", ("TLSv1.2", "TLSv1.3"), "The TLS versions a connection may use.", scope=PER_BROKER)

SSL_CIPHER_SUITES = listing(
    "ssl.cipher.suites", (), "The enabled cipher suites, by Java's names; empty uses OpenSSL's defaults.", scope=PER_BROKER
)

SSL_PROVIDER = optional_string("ssl.provider", "The Java security provider of TLS.", scope=PER_BROKER, effect=REFUSED)

SSL_ENGINE_FACTORY_CLASS = class_name(
    "ssl.engine.factory.class", None, "The Java class that makes TLS engines.", importance=LOW, scope=PER_BROKER, effect=REFUSED
)

SSL_KEYMANAGER_ALGORITHM = string(
    "ssl.keymanager.algorithm", "SunX509", "The algorithm of Java's key manager.", scope=PER_BROKER, effect=INERT
)

SSL_TRUSTMANAGER_ALGORITHM = string(
    "ssl.trustmanager.algorithm", "PKIX", "The algorithm of Java's trust manager.", scope=PER_BROKER, effect=INERT
)

SSL_SECURE_RANDOM_IMPLEMENTATION = optional_string(
    "ssl.secure.random.implementation", "The source of random numbers for TLS.", importance=LOW, scope=PER_BROKER, effect=REFUSED
)

SSL_ENDPOINT_IDENTIFICATION_ALGORITHM = string(
    "ssl.endpoint.identification.algorithm",
    "https",
    "How the host name of a server is compared with its certificate.",
    importance=LOW,
    scope=PER_BROKER,
)

SSL_PRINCIPAL_MAPPING_RULES = string(
    "ssl.principal.mapping.rules", "DEFAULT", "Rules that map certificate subjects to user names.", importance=LOW
)

SSL_ALLOW_DN_CHANGES = boolean(
    "ssl.allow.dn.changes", False, "Whether a reloaded certificate may have a different subject.", importance=LOW, effect=INERT
)

SSL_ALLOW_SAN_CHANGES = boolean(
    "ssl.allow.san.changes",
    False,
    "Whether a reloaded certificate may have different subject alternative names.",
    importance=LOW,
    effect=INERT,
)
