/** `tenant add`, `tenant set` and `tenant rm`. */
import { exitCodes } from '../../base/errors.ts'
import { listLimits, type TenantLimits, tenantNameProblem } from '../../security/tenants.ts'
import { changeTenantApi } from '../../services/tenants/messages.ts'
import { sendToAnyBroker } from '../cluster/any-broker.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { note } from '../terminal/output.ts'
import { readTenants, requireTenantSuccess, waitMs } from './show.ts'

type ChangeFlags = BrokerFlags & TenantLimits & { readonly adopt?: boolean; readonly yes?: boolean }

export async function addTenant(name: string, flags: ChangeFlags): Promise<void> {
  const problem = tenantNameProblem(name)
  if (problem !== null) throw new CliError(exitCodes.usage, problem)
  await change('add', name, flags)
  note(`tenant ${name} added; its first user will manage it: 'tidelog user add ${name}/NAME'`)
}

export async function setLimits(name: string, flags: ChangeFlags): Promise<void> {
  if (listLimits(flags).length === 0) {
    const options = '--partitions, --bytes, --produce-rate, --consume-rate or --connections'
    throw new CliError(exitCodes.usage, `specify a limit: ${options}`)
  }
  await change('set', name, flags)
  note(`the limits of tenant ${name} were changed`)
}

export async function removeTenant(name: string, flags: ChangeFlags): Promise<void> {
  if (flags.yes === true) {
    await change('remove', name, flags)
    return note(`removed tenant ${name}`)
  }
  await readTenants(flags.brokers, name)
  note(`nothing was removed; add --yes to remove tenant ${name}`)
}

async function change(action: string, name: string, flags: ChangeFlags): Promise<void> {
  const body = { name, action, limits: listLimits(flags), adopts: flags.adopt === true }
  const response = await sendToAnyBroker({ brokers: flags.brokers, waitMs }, changeTenantApi, body)
  requireTenantSuccess(`${action === 'set' ? 'change' : action} tenant ${name}`, response)
}
