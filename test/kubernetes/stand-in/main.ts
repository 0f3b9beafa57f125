/**
 * `node test/kubernetes/stand-in/main.ts FOLDER [--ipv6]` runs a real Kubernetes control plane with three machines, until it is killed.
 * The kubelets, the volumes and DNS are stand-ins. It has namespaces of its own, without a route to anywhere else, and its end takes
 * every process and interface with it. In FOLDER:
 *
 *     enter COMMAND…    runs kubectl, helm or a client inside
 *     dns-cache-ms      for how long DNS repeats an answer; write a number to change that
 *     images/TAG/       a package that serves as the image with that tag; `missing` cannot be pulled, and any other tag is this checkout
 *     logs/             of the control plane and of every pod
 */
import { execFileSync, execSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { findTool } from '../../support/tools.ts'
import { startControlPlane } from './control-plane.ts'
import { serveDns } from './dns.ts'
import { runKubelets } from './kubelet.ts'
import { ipv4, ipv6 } from './subnets.ts'

const [given, ...options] = process.argv.slice(2)
if (given === undefined) throw new Error('name an empty folder')
const folder = resolve(given)
mkdirSync(`${folder}/logs`, { recursive: true })
process.chdir(folder)

if (!options.includes('--inside')) {
  const enter = `nsenter --target ${process.pid} --user --net --mount --preserve-credentials`
  const env = `env -i -C "$PWD" HOME='${folder}' KUBECONFIG='${folder}/kubeconfig' PATH='${process.env['PATH']}'`
  writeFileSync('enter', `#!/bin/sh\nexec ${enter} ${env} "$@"\n`, { mode: 0o755 })
  const namespaces = ['--user', '--map-root-user', '--net', '--mount', 'unshare', '--pid', '--kill-child']
  // The second mount namespace has the /proc of the new process ids, which would be wrong for `enter`.
  const own = ['unshare', '--mount-proc', process.execPath, import.meta.filename, folder, ...options, '--inside']
  writeFileSync('resolv.conf', 'nameserver 127.0.0.1\n')
  const withDns = ['sh', '-c', 'mount --bind resolv.conf /etc/resolv.conf && exec "$@"', 'sh']
  process.execve?.(findTool('unshare') ?? '', ['unshare', ...namespaces, ...withDns, ...own], {
    PATH: process.env['PATH'],
  })
}

// Process 1 ignores the signals that it does not handle.
process.on('SIGINT', () => process.exit())
const subnet = options.includes('--ipv6') ? ipv6 : ipv4
execFileSync('mount', ['-t', 'tmpfs', 'none', '/run'])
execSync('ip link set lo up && ip link add bridge0 address 02:00:00:00:00:01 up type bridge')
execSync(`ip address add ${subnet.address(1)}/${subnet.mask} dev bridge0`)
const api = await startControlPlane(subnet)
serveDns(api)
await runKubelets(api, subnet)
console.log(`ready: ${folder}/enter kubectl get nodes`)
