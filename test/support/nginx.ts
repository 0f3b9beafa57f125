/** nginx as an HTTP proxy on loopback (Debian: package `nginx`). */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { startProxy } from './haproxy.ts'

/** `server` has the directives of its one server. It runs as one process, and writes only in `dir`. */
export async function startNginx(dir: string, port: number, server: readonly string[]): Promise<AsyncDisposable> {
  const file = join(dir, 'nginx.conf')
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    kind => `${kind}_temp_path ${join(dir, kind)};`,
  )
  const config = [
    `daemon off; master_process off; pid ${join(dir, 'nginx.pid')};`,
    'events {}',
    'http {',
    `access_log ${join(dir, 'access.log')};`,
    ...folders,
    `server { listen 127.0.0.1:${port};`,
    ...server,
    '} }',
  ]
  await writeFile(file, `${config.join('\n')}\n`)
  return startProxy('nginx', ['-e', 'stderr', '-p', dir, '-c', file], port)
}
