/** Words a full disk and a corrupt part of the journal for the operator. */
import { systemCode, TidelogError } from '../base/errors.ts'
import type { JournalDamage } from './journal/journal-replay.ts'

/** Describes a disk-full error for the operator. The operating system has no readable message for an exceeded quota. */
export function whyFull(full: unknown): string {
  const said = full instanceof TidelogError ? full.cause : full
  if (systemCode(said) === 'EDQUOT') return 'its quota is used up'
  return said instanceof Error ? said.message : String(said)
}

export function describeDamage(damage: JournalDamage): string {
  const lost = damage.lost
    .map(batch => `segment ${batch.segmentId} offsets ${batch.base} to ${batch.end - 1}`)
    .join(', ')
  return `groups ${damage.fromGroup} to ${damage.toGroup - 1} of ${damage.file} are corrupt${lost === '' ? '' : `: ${lost}`}`
}
