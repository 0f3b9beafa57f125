#!/usr/bin/env node
// Entry point of the installed package. It is plain CommonJS that every Node version can parse, so an outdated Node
// prints a one-line explanation instead of failing on unknown syntax.
'use strict'

const { engines } = require('../package.json')

const [major, minor] = process.versions.node.split('.').map(Number)
const [neededMajor, neededMinor] = engines.node.replace('>=', '').split('.').map(Number)

if (major < neededMajor || (major === neededMajor && minor < neededMinor)) {
  process.stderr.write(`tidelog: needs Node ${neededMajor}.${neededMinor} or newer, this is ${process.versions.node}\n`)
  process.exit(1)
}
import('../dist/compile-cache.js')
  .then(() => import('../dist/main.js'))
  .catch(error => {
    process.stderr.write(`tidelog: ${error}\n`)
    process.exit(1)
  })
