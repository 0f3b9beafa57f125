/**
 * Loads the broker and the most used commands, so that they enter Node's compile cache. `warm-up.cjs` runs this after
 * an install.
 */
await import('./start/command.ts')
await import('../server/logging/log.ts')
await import('../server/server.ts')
await import('./topic/show.ts')
await import('./produce/run.ts')
await import('./consume/run.ts')
await import('./group/show.ts')
await import('../server/http/app.ts')
await import('../server/http/router.ts')
await import('../server/http/routes/all.ts')
