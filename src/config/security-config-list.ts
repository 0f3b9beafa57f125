/** The broker configs for authentication, authorization and quotas. */
import type { ConfigDefinition } from './topic-config-list.ts'

const atStart = 'it is set at startup'
const saslMechanisms = ['SCRAM-SHA-256', 'SCRAM-SHA-512', 'PLAIN', 'OAUTHBEARER']
const kafkasAuthorizer = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'
/** The class names of Kafka's ZooKeeper-era authorizers. They are accepted too, because they enforce the same ACLs. */
const olderAuthorizers = ['kafka.security.authorizer.AclAuthorizer', 'kafka.security.auth.SimpleAclAuthorizer']
const authorizerPattern = new RegExp(
  `^(?:${[kafkasAuthorizer, ...olderAuthorizers].join('|').replaceAll('.', '\\.')})?$`,
)

/** HTTPS, or HTTP on this machine, with no user, query or fragment. */
const safeOrigin = String.raw`(?:https://[^/\s@?#]+|http://(?:localhost|127\.0\.0\.1|\[::1\])(?::\d+)?)`

export const securityConfigList = [
  {
    name: 'allow.everyone.if.no.acl.found',
    type: 'boolean',
    default: 'false',
    doc: 'Whether all users may access a resource that has no ACLs, while ACLs are enforced.',
  },
  {
    name: 'authorizer.class.name',
    type: 'string',
    default: '',
    items: {
      form: `empty or ${kafkasAuthorizer}, which is built in: Java classes cannot be loaded`,
      pattern: authorizerPattern,
    },
    doc: "Kafka's StandardAuthorizer (or AclAuthorizer, or SimpleAclAuthorizer) enforces ACLs even before the first user exists. Once there are users, ACLs are always enforced.",
  },
  {
    name: 'connection.failed.authentication.delay.ms',
    type: 'int',
    default: '100',
    min: 0,
    doc: 'The delay before the response to a failed authentication. An IP address can fail at most once per delay, across all its connections.',
  },
  {
    name: 'connections.max.reauth.ms',
    type: 'long',
    default: '0',
    min: 0,
    doc: 'The time after which a client must re-authenticate; 0 for never.',
  },
  {
    name: 'controller.quota.window.num',
    type: 'int',
    default: '11',
    min: 1,
    max: 1000,
    doc: 'The number of samples over which a client can accumulate unused controller_mutation_rate quota.',
  },
  {
    name: 'controller.quota.window.size.seconds',
    type: 'int',
    default: '1',
    min: 1,
    max: 3600,
    doc: 'The duration of each of these samples.',
  },
  {
    name: 'quota.window.num',
    type: 'int',
    default: '11',
    min: 2,
    max: 1000,
    doc: 'The number of samples over which client quotas are measured.',
  },
  {
    name: 'quota.window.size.seconds',
    type: 'int',
    default: '1',
    min: 1,
    max: 3600,
    doc: 'The duration of each of these samples.',
  },
  {
    name: 'sasl.enabled.mechanisms',
    type: 'list',
    default: saslMechanisms.join(','),
    oneOf: [...saslMechanisms, 'GSSAPI'],
    doc: "The enabled SASL mechanisms. PLAIN works only over TLS or loopback. GSSAPI is not supported; GSSAPI alone, which is Kafka's default, enables all other mechanisms.",
  },
  {
    name: 'sasl.jaas.config',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'The broker creates the users that a PlainLoginModule lists here as user_NAME="PASSWORD".',
  },
  {
    name: 'sasl.oauthbearer.allow.unverified.audience',
    type: 'boolean',
    default: 'false',
    doc: 'Whether a broker with keys for tokens starts without sasl.oauthbearer.expected.audience.',
  },
  {
    name: 'sasl.oauthbearer.allow.unverified.issuer',
    type: 'boolean',
    default: 'false',
    doc: 'Whether a broker with keys for tokens starts without sasl.oauthbearer.expected.issuer.',
  },
  {
    name: 'sasl.oauthbearer.clock.skew.seconds',
    type: 'int',
    default: '30',
    min: 0,
    doc: 'The allowed clock skew between the token issuer and the broker.',
  },
  {
    name: 'sasl.oauthbearer.expected.audience',
    type: 'list',
    default: '',
    doc: 'The accepted audiences of tokens. OAUTHBEARER needs it.',
  },
  {
    name: 'sasl.oauthbearer.expected.issuer',
    type: 'string',
    default: '',
    doc: 'The required issuer of tokens. OAUTHBEARER needs it.',
  },
  {
    name: 'sasl.oauthbearer.jwks.endpoint.url',
    type: 'string',
    default: '',
    items: {
      form: 'a URL that begins with file:/// or https:// (or http:// for this machine)',
      pattern:
        /^(?:(?:file:\/\/\/|https:\/\/[^/\s@]+(?:\/|$))\S*|http:\/\/(?:localhost|127\.0\.0\.1|\[::1\])(?::\d+)?(?:\/\S*)?)?$/,
    },
    doc: 'The URL of the keys (JWKS) that verify tokens. Setting it enables OAUTHBEARER.',
  },
  {
    name: 'sasl.oauthbearer.sub.claim.name',
    type: 'string',
    default: 'sub',
    doc: 'The token claim that holds the user name.',
  },
  {
    name: 'ssl.client.auth',
    type: 'string',
    default: 'none',
    fixed: atStart,
    doc: 'Whether clients must present a certificate (mTLS): none, requested or required.',
  },
  {
    name: 'ssl.enabled.protocols',
    type: 'list',
    default: 'TLSv1.2,TLSv1.3',
    fixed: atStart,
    doc: 'The enabled TLS versions.',
  },
  {
    name: 'ssl.key.password',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'The password of the private key.',
  },
  {
    name: 'ssl.keystore.certificate.chain',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'The certificate chain of this node, as PEM text.',
  },
  {
    name: 'ssl.keystore.key',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'The private key of this node, as PEM text.',
  },
  {
    name: 'ssl.keystore.location',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'A PEM file with the certificate and the private key; `--tls-cert` and `--tls-key` take separate files.',
  },
  {
    name: 'ssl.keystore.type',
    type: 'string',
    default: 'PEM',
    fixed: atStart,
    doc: 'The format of the key store.',
  },
  {
    name: 'ssl.principal.mapping.rules',
    type: 'string',
    default: 'DEFAULT',
    fixed: atStart,
    doc: 'The rules that map the subject of a client certificate to a principal.',
  },
  {
    name: 'ssl.truststore.certificates',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'The CA certificates for clients and other nodes, as PEM text.',
  },
  {
    name: 'ssl.truststore.location',
    type: 'string',
    default: null,
    fixed: atStart,
    doc: 'A PEM file with the CA certificates; the same as `--tls-ca`.',
  },
  {
    name: 'ssl.truststore.type',
    type: 'string',
    default: 'PEM',
    fixed: atStart,
    doc: 'The format of the trust store.',
  },
  {
    name: 'super.users',
    type: 'string',
    default: '',
    items: {
      form: 'principals separated by semicolons, such as User:alice;User:bob',
      pattern: /^\s*(?:[A-Za-z]+:[^;]+(?:;|$))*\s*$/,
    },
    doc: 'Principals that ACLs do not restrict. If it names anyone but ANONYMOUS, the first user is no super user.',
  },
  {
    name: 'tidelog.groups.claim',
    type: 'string',
    default: '',
    items: { form: 'the name of a claim, or a path such as realm_access.roles', pattern: /^(?![$.])\S*$/ },
    doc: "The token claim that lists the user's groups, to which ACLs for `Group:NAME` then apply. It may be a path, such as `realm_access.roles`.",
  },
  {
    name: 'tidelog.groups.separator',
    type: 'string',
    default: 'none',
    oneOf: ['none', 'comma', 'space'],
    doc: 'What separates the groups if their claim is one string. With `none`, the string is the name of one group.',
  },
  {
    name: 'tidelog.sso.client.id',
    type: 'string',
    default: '',
    doc: "The console's client id at the identity provider.",
  },
  {
    name: 'tidelog.sso.client.secret.file',
    type: 'string',
    default: '',
    doc: 'A file with the client secret, which is read at each login. Empty for a public client.',
  },
  {
    name: 'tidelog.sso.console.url',
    type: 'string',
    default: '',
    items: {
      form: 'a URL that begins with https:// (or http:// for this machine) and ends with a slash',
      pattern: new RegExp(String.raw`^(?:${safeOrigin}(?:/[^\s?#]*)?/)?$`),
    },
    doc: 'The URL at which browsers open the console. Register it at the identity provider as the redirect URI.',
  },
  {
    name: 'tidelog.sso.issuer',
    type: 'string',
    default: '',
    items: {
      form: 'a URL that begins with https:// (or http:// for this machine), without /.well-known/',
      pattern: new RegExp(String.raw`^(?!.*/\.well-known/)(?:${safeOrigin}(?:/[^\s?#]*)?)?$`),
    },
    doc: 'The issuer URL of an OpenID provider. Setting it enables single sign-on in the console, and turns on authentication and ACLs at all listeners.',
  },
  {
    name: 'tidelog.sso.scopes',
    type: 'list',
    default: 'openid,profile,email',
    doc: 'The scopes that a login asks the identity provider for.',
  },
  {
    name: 'tidelog.sso.session.ms',
    type: 'int',
    default: '28800000',
    min: 60_000,
    max: 43_200_000,
    doc: 'How long a session from single sign-on lasts. A change at the identity provider applies with the next login.',
  },
  {
    name: 'tidelog.token.user.prefix',
    type: 'string',
    default: '',
    items: {
      form: 'lowercase letters, digits and hyphens, followed by a colon, such as sso:',
      pattern: /^(?:[a-z0-9-]+:)?$/,
    },
    doc: 'A prefix for the user names from tokens, such as `sso:`, which keeps them apart from the users with passwords.',
  },
] as const satisfies readonly ConfigDefinition[]
