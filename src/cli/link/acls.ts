/** `link acls`: lists the source's ACLs that this cluster lacks, and adds them with `--yes`. */
import { exitCodes } from '../../base/errors.ts'
import { messageOf } from '../../link/remote-cluster.ts'
import type { Acl } from '../../security/acl.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { showAcls } from '../acl/change.ts'
import { CliError, OutputClosed } from '../terminal/failure.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { counted, note, printable } from '../terminal/output.ts'
import { AclRefusal, createAcls, isDeny, planAcls } from './acl-plan.ts'
import { matcherOf, type SourceFlags, sourceOf, targetOf } from './clusters.ts'

interface AclFlags extends SourceFlags, OutputFlags {
  readonly principals: string
  readonly yes?: true
}

const namesMax = 10

export async function copyAcls(flags: AclFlags): Promise<void> {
  const source = sourceOf(flags)
  const target = targetOf(flags)
  const hasPrincipal = matcherOf('--principals', flags.principals)
  const { missing, unsupported, onlyHere, forAll, present, warning } = await planAcls(
    source,
    target,
    hasPrincipal,
  ).catch(fail('no ACL was copied'))
  if (source.clusterId === target.clusterId) throw new CliError(exitCodes.runtime, 'the source is this cluster')
  if (onlyHere.length > 0) note(`this cluster keeps ${summaryOf(onlyHere)} that the source does not have`)
  if (missing.length + unsupported.length + present === 0)
    throw new CliError(
      exitCodes.notFound,
      `the source has no ACL whose principal, such as User:alice, matches '${flags.principals}'`,
    )
  if (unsupported.length > 0) {
    const risk = unsupported.some(isDeny)
      ? 'and without their denies the others could allow too much'
      : 'so their users would be refused'
    const advice = "add equivalents with 'tidelog acl add', and leave these principals out of --principals"
    throw new CliError(
      exitCodes.runtime,
      `${summaryOf(unsupported)} would have no effect here, or name a subnet that the source may ignore, ${risk}; ${advice}; no ACL was copied`,
    )
  }
  if (warning !== null) note(`warning: ${warning}`)
  if (forAll.length > 0)
    note(`the source also has ${summaryOf(forAll)}, which these users may need; --principals 'User:\\*' selects them`)
  // With a closed pipe the command would end here, as a success.
  await showAcls(missing, flags).catch(error => (error instanceof OutputClosed ? null : Promise.reject(error)))
  const what = counted(missing.length, 'ACL')
  if (flags.yes !== true && missing.length > 0) return note(`nothing was copied; add --yes to copy ${what}`)
  await createAcls(target, missing).catch(fail('some ACLs may be copied; another run copies the rest'))
  note(`${what} copied, ${present} already here`)
}

function summaryOf(acls: readonly Acl[]): string {
  const names = [...new Set(acls.map(({ principal }) => printable(principal)))]
  return `${counted(acls.length, 'ACL')} of ${names.slice(0, namesMax).join(', ')}${names.length > namesMax ? ' and others' : ''}`
}

const fail = (outcome: string) => (error: unknown) => {
  if (!(error instanceof AclRefusal)) throw new CliError(exitCodes.unreachable, `${messageOf(error)}; ${outcome}`)
  const isDenied = error.errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED
  throw new CliError(isDenied ? exitCodes.denied : exitCodes.runtime, `${printable(error.message)}; ${outcome}`)
}
