/** Stands in for the kubelets of three machines: runs the pods that the scheduler has placed, and serves `kubectl logs` and `exec`. */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { WebSocketServer } from 'ws'
import { type Api, follow } from './control-plane.ts'
import { Pod } from './pod.ts'
import type { Subnet } from './subnets.ts'
import { provisionVolumes } from './volumes.ts'

const port = 10_250

export async function runKubelets(api: Api, subnet: Subnet): Promise<void> {
  for (const name of ['machine-0', 'machine-1', 'machine-2']) {
    const status = {
      capacity: { cpu: '8', memory: '32Gi', pods: '50', 'ephemeral-storage': '200Gi' },
      conditions: [{ type: 'Ready', status: 'True' }],
      addresses: [{ type: 'InternalIP', address: subnet.address(1) }],
      daemonEndpoints: { kubeletEndpoint: { Port: port } },
    }
    await api('/api/v1/nodes', 'POST', { metadata: { name, labels: { 'kubernetes.io/hostname': name } }, status })
  }
  await provisionVolumes(api)
  const pods = new Map<string, Pod>()
  follow(api, '/api/v1/pods', items => {
    const placed = new Map(items.filter(({ spec }) => spec.nodeName).map(item => [item.metadata.uid, item]))
    for (const [uid, item] of placed) if (!pods.has(uid)) pods.set(uid, new Pod(api, item, subnet, pods.size + 2))
    for (const [uid, pod] of pods) {
      const graceSeconds = placed.has(uid) ? placed.get(uid).metadata.deletionGracePeriodSeconds : 0
      if (graceSeconds !== undefined) pod.terminate(graceSeconds)
    }
  })
  serve((url = '') => [...pods.values()].findLast(({ fullName }) => url.includes(`/${fullName}/`)))
}

function serve(podAt: (url?: string) => Pod | undefined): void {
  const tls = { key: readFileSync('api.key'), cert: readFileSync('api.crt') }
  const server = createServer(tls, ({ url }, response) => {
    if (url?.startsWith('/containerLogs/')) response.end(podAt(url)?.output)
    else response.writeHead(501).end('the stand-in for the kubelet does not do this')
  }).listen(port)
  // The first byte of a message names its stream: 0 to 2 as in Unix, 3 for the result, and 255 for the end of the input.
  new WebSocketServer({ server }).on('connection', async (socket, { url = '' }) => {
    const query = new URLSearchParams(url.split('?')[1])
    const send = (stream: number) => (text: string) => socket.send(Buffer.from(String.fromCharCode(stream) + text))
    const sandbox = podAt(url)?.exec(query.getAll('command'))
    const { stdin, stdout, stderr } = sandbox?.child ?? {}
    stdout?.on('data', send(1))
    stderr?.on('data', send(2))
    if (!query.has('input')) stdin?.end()
    socket.on('message', (data: Buffer) => (data[0] === 0 ? stdin?.write(data.subarray(1)) : stdin?.end()))
    socket.on('error', console.error).on('close', () => sandbox?.kill())
    const code = await sandbox?.ended
    const details = { causes: [{ reason: 'ExitCode', message: String(code ?? 137) }] }
    const failure = sandbox ? { reason: 'NonZeroExitCode', details } : { message: 'the container is not running' }
    send(3)(JSON.stringify(code === 0 ? { status: 'Success' } : { status: 'Failure', ...failure }))
    socket.close(1000)
  })
}
