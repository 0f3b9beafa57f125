import assert from 'node:assert/strict'
import { it } from 'node:test'
import { jaasPathIn } from './jaas-file.ts'
import { readSettings } from './settings.ts'

const plain = 'org.apache.kafka.common.security.plain.PlainLoginModule required'

function read(file: Uint8Array | string, more = {}) {
  const environment = {
    TIDELOG_READS_KAFKA_VARIABLES: 'true',
    KAFKA_LISTENERS: 'SASL_PLAINTEXT://127.0.0.1:1',
    KAFKA_OPTS: '-Djava.security.auth.login.config=jaas.conf',
    ...more,
  }
  const { settings, warnings } = readSettings({ flags: new Map(), environment, readFile: () => Buffer.from(file) })
  return { settings, warnings, users: settings.jaasFile?.users.map(({ name, password }) => `${name}:${password}`) }
}

it('users are read only from the KafkaServer sections of a JAAS file, in UTF-8 or UTF-16', () => {
  const text = `// KafkaServer { ${plain} user_old="x"; };
    KafkaClient { ${plain} username="c" password="}" user_client="x"; };
    sasl_plaintext.KafkaServer {
      ${plain} /* } */ user_a="1}//" // }
      username="b" user_b="2";
    };`
  const marked = `\ufeff${text.replaceAll('\n', '\r\n')}`
  for (const file of [text, marked, Buffer.from(marked, 'utf16le')]) {
    const { users, warnings, settings } = read(file)
    assert.deepEqual([users, warnings], [['b:2', 'a:1}//'], []])
    assert.equal(settings.broker.settings.access.isOpenWithoutRules, false, 'until the cluster takes the file')
  }
})

it('an unusable JAAS file only causes a warning, which shows no password', () => {
  const authorizer = { KAFKA_AUTHORIZER_CLASS_NAME: 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
  const cases = [
    [`KafkaServer { ${plain} user_a="secret";`, {}, /no section/],
    [`KafkaServer { ${plain} user_a="secret";\nKafkaClient {\n};`, {}, /does not end/],
    ['KafkaServer { Krb5LoginModule required password="secret"; };', {}, /only PlainLoginModule/],
    ['KafkaServer { ScramLoginModule required password="secret"; };', {}, /lists no users/],
    [`KafkaServer { ${plain} user_a="secret"; };`, authorizer, /need a super user/],
  ] as const
  for (const [file, more, expected] of cases) {
    const { users, warnings } = read(file, more)
    assert.deepEqual(users, [])
    assert.match(warnings.join(), expected)
    assert.doesNotMatch(warnings.join(), /secret/)
  }
})

it('the path of the JAAS file may be quoted, or a URL', () => {
  for (const value of ['/a/b', '"/a/b"', '=/a/b', 'file:/a/b', 'file:///a/b'])
    assert.equal(jaasPathIn(`-Xmx1g -Djava.security.auth.login.config=${value} -Dx=y`), '/a/b')
})

const withProperties = (properties: string) => ({
  KAFKA_OPTS: `-Djava.security.auth.login.config=jaas.conf ${properties}`,
})
const placeholder = (name: string) => `\${${name}}`

it('the properties of KAFKA_OPTS are expanded in a JAAS file as in Java, but not in an inline config', () => {
  const p = placeholder('ops.p')
  const q = placeholder('q')
  const options = `user_a="${p}" user_b="<${p}${placeholder('/')}${q}>" user_c="${placeholder('{q}')}" user_d="$q\${q" user_e=${p}`
  const { users, warnings } = read(`KafkaServer { ${plain} ${options} username="${placeholder('own')}"; };`, {
    ...withProperties(`-Dops.p=old -Dops.p=s=$& -Dq=${p} -Down=e`),
    KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG: `${plain} user_inline="${p}";`,
  })
  assert.deepEqual(users, ['e:s=$&', 'a:s=$&', `b:<s=$&/${p}>`, `c:${placeholder('{q}')}`, 'd:$q${q', `inline:${p}`])
  assert.doesNotMatch(warnings.join(), /s=/)
})

it('a user whose property is undefined or empty gets a random password, and a warning names the user', () => {
  const module = `${plain} user_a="x${placeholder('p')}" user_b="${placeholder('empty')}" user_c="3";`
  const file = `KafkaServer { ${module} }; sasl_plaintext.KafkaServer { ${module} };`
  const [first, second] = [1, 2].map(() => read(file, withProperties('-Dempty=')))
  assert.match(first!.users!.join(), /^a:[0-9a-f]{64},b:[0-9a-f]{64},c:3$/)
  assert.notEqual(first!.users![0], second!.users![0])
  assert.match(first!.settings.jaasFile!.warnings.join(), /no password works for a, b: .*KAFKA_OPTS/)
})

it('a user behind # in a JAAS file gets no login, and a password may contain #', () => {
  const { users } = read(`# KafkaServer { ${plain} user_old="x"; };
    KafkaServer {
      ${plain} user_a="1 #2" # user_b="2" isn't used }
      # user_c="3"
      user_d=4#5 user_e='6 #7'# user_f="8"
      ;
    };`)
  assert.deepEqual(users, ['a:1 #2', 'd:4#5', 'e:6 #7'])
})
