/** The real etcd, API server, controller manager and scheduler, with their files in the current folder. */
import { execSync, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { openSync, readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { setDefaultCACertificates } from 'node:tls'
import { eventually } from '../../support/waiting.ts'
import type { Subnet } from './subnets.ts'

// biome-ignore lint/suspicious/noExplicitAny: the API server has validated these, and a missing field fails the test.
export type Resource = any

/** Null if the object does not exist, or was replaced. */
export type Api = (path: string, method?: string, body?: object) => Promise<Resource>

const server = 'https://127.0.0.1:6443'

export async function startControlPlane(subnet: Subnet): Promise<Api> {
  const token = randomUUID()
  const key = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key'
  execSync(`openssl req -x509 ${key} -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -out api.crt 2>&1`)
  setDefaultCACertificates([readFileSync('api.crt', 'utf8')])
  writeFileSync('tokens', `${token},admin,admin,system:masters\n`)
  const name = 'test'
  const config = {
    'current-context': name,
    users: [{ name, user: { token } }],
    clusters: [{ name, cluster: { server, 'certificate-authority': 'api.crt' } }],
    contexts: [{ name, context: { cluster: name, user: name } }],
  }
  writeFileSync('kubeconfig', JSON.stringify(config), { mode: 0o600 })
  const api: Api = async (path, method = 'GET', body) => {
    const type = method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json'
    const headers = { authorization: `Bearer ${token}`, 'content-type': type }
    const response = await fetch(server + path, { method, headers, body: JSON.stringify(body) })
    const text = await response.text()
    if (response.ok) return text === 'ok' || JSON.parse(text)
    if (response.status === 404 || response.status === 409) return null
    throw new Error(`${method} ${path}: ${text}`)
  }
  const awaitPath = (path: string) => eventually(120_000, path, () => api(path).catch(() => null), 250)

  start('etcd --data-dir /run/etcd')
  // Without the gate, `kubectl exec` reaches the kubelet as a WebSocket instead of as SPDY.
  start(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=${subnet.address(1)}
    --service-cluster-ip-range=${subnet.services} --tls-cert-file=api.crt --tls-private-key-file=api.key
    --token-auth-file=tokens --authorization-mode=RBAC --service-account-issuer=https://api.example
    --service-account-key-file=api.crt --service-account-signing-key-file=api.key
    --feature-gates=TranslateStreamCloseWebsocketRequests=false`)
  await awaitPath('/readyz')
  const common = '--kubeconfig=kubeconfig --leader-elect=false --secure-port=0'
  start(`kube-controller-manager ${common} --node-monitor-grace-period=24h --flex-volume-plugin-dir=/run/plugins`)
  start(`kube-scheduler ${common}`)
  await awaitPath('/api/v1/namespaces/default/serviceaccounts/default')
  return api
}

function start(line: string): void {
  const [program = '', ...words] = line.split(/\s+/)
  const log = openSync(`logs/${program}`, 'w')
  spawn(program, words, { stdio: ['ignore', log, log] }).on('exit', () => {
    throw new Error(`${program} has ended: ${readFileSync(`logs/${program}`, 'utf8').slice(-2000)}`)
  })
}

/** Calls `react` with all objects of a kind, again and again. */
export async function follow(api: Api, path: string, react: (items: Resource[]) => unknown): Promise<never> {
  for (; ; await sleep(400)) {
    await api(path)
      .then(({ items }) => react(items))
      .catch(console.error)
  }
}
