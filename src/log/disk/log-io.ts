/** The interfaces through which the log reaches the machine. */
import type { Clock } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'

export interface LogIo {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
}
