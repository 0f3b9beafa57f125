// Runs before scripts/release.ts, which would otherwise fail on its first import. Plain CommonJS that any Node understands.
'use strict'

try {
  for (const name of ['fflate', 'rolldown', 'typescript']) require.resolve(`${name}/package.json`)
} catch {
  process.stderr.write("tidelog: this checkout has no build tools yet; run 'npm install' first\n")
  process.exit(1)
}
require('../src/cli/check-node.cjs')
