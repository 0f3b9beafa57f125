// Loaded into a tidelog with `--require`: its clock is ahead of the machine's by as much as CLOCK_AHEAD_MS says. So data that was
// written long ago is opened as it would have been the minute after, before any of it was too old to keep.
'use strict'

const { now } = Date
const aheadMs = Number(process.env.CLOCK_AHEAD_MS)
Date.now = () => now() + aheadMs
