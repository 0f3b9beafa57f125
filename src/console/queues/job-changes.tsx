/** The dialogs that pause and resume a queue, cancel or promote a waiting job, and retry or discard dead jobs. */
import type { DeadJob, GroupDetails } from '../../services/gateway/admin/types.ts'
import { apiPath, post } from '../core/api.ts'
import { count, plural } from '../core/format.ts'
import { setQuery } from '../core/router.ts'
import { ConfirmDialog, FormDialog } from '../ui/dialog.tsx'
import { Facts } from '../ui/page.tsx'
import { toast } from '../ui/toast.tsx'
import { Bytes, labelsOf, RecordLink } from './job-table.tsx'

export interface GroupDialogProps {
  readonly group: GroupDetails
  readonly onClose: () => void
}

interface QueueDialogProps {
  readonly queue: string
  readonly onClose: () => void
}

export interface NamedJob
  extends Pick<DeadJob, 'topic' | 'partition' | 'offset' | 'value'>,
    Partial<Pick<DeadJob, 'id' | 'name'>> {
  readonly letter?: DeadJob['letter'] | undefined
}

/** The `needs` of a button that changes a group's positions or jobs. */
export const needsRead = ({ may }: GroupDetails) => !(may.read && may.readTopic) && 'Read on the group and on its topic'

export function PauseDialog({ group: { id }, onClose }: GroupDialogProps) {
  const pause = async () => {
    await post(apiPath(['groups', id, 'pause']))
    toast(`Paused ${id}`)
  }
  return (
    <FormDialog title={`Pause ${id}?`} action="Pause" onSubmit={pause} onClose={onClose}>
      <p>
        Workers get no more jobs, and can finish those that they hold. Programs can still add jobs, and the topic's
        retention still applies.
      </p>
    </FormDialog>
  )
}

export function ResumeDialog({ group: { id }, onClose }: GroupDialogProps) {
  const resume = async () => {
    await post(apiPath(['groups', id, 'resume']))
    toast(`Resumed ${id}`)
  }
  return (
    <FormDialog title={`Resume ${id}?`} action="Resume" onSubmit={resume} onClose={onClose}>
      <p>Workers get jobs again, also all that were added during the pause.</p>
    </FormDialog>
  )
}

const whyNotCancelled: Readonly<Record<string, string>> = {
  locked: 'a worker has taken the job, so it was not cancelled',
  finished: 'the job is already finished or cancelled',
}

export function CancelDialog({ queue, job, onClose }: QueueDialogProps & { readonly job: NamedJob }) {
  const cancel = async () => {
    const { topic, partition, offset } = job
    const { outcome } = await post<{ outcome: string }>(apiPath(['groups', queue, 'cancel']), {
      topic,
      partition,
      offset,
    })
    if (outcome !== 'cancelled') throw new Error(whyNotCancelled[outcome] ?? 'there is no such job')
    toast('Cancelled 1 job')
  }
  return (
    <ConfirmDialog
      title="Cancel this job?"
      action="Cancel job"
      dismissal="Keep job"
      onSubmit={cancel}
      onClose={onClose}
    >
      <JobFacts job={job} />
      <p>No worker of this queue gets it. Its record stays in the topic, for other groups.</p>
    </ConfirmDialog>
  )
}

export function PromoteDialog({ queue, job, onClose }: QueueDialogProps & { readonly job: NamedJob }) {
  const promote = async () => {
    const { topic, partition, offset } = job
    const { outcome } = await post<{ outcome: string }>(apiPath(['groups', queue, 'promote']), {
      topic,
      partition,
      offset,
    })
    if (outcome !== 'promoted') throw new Error('the job no longer waits')
    toast('Ended the delay of 1 job')
  }
  return (
    <FormDialog title="Run this job now?" action="Run now" onSubmit={promote} onClose={onClose}>
      <JobFacts job={job} />
      <p>Its delay ends, and it waits for a worker like any other job.</p>
    </FormDialog>
  )
}

interface Retried {
  readonly retried: number
  readonly skipped: number
}

export function RetryDialog({ queue, job, onClose }: QueueDialogProps & { readonly job: NamedJob }) {
  const retry = async () => {
    const { topic, partition, offset, letter } = job
    const body = { job: { topic, partition, offset }, letter }
    const { retried } = await post<Retried>(apiPath(['groups', queue, 'retry']), body)
    if (retried === 0) throw new Error('the job was not retried, because it is no longer dead or has been deleted')
    toast('Retried 1 job')
  }
  return (
    <FormDialog title="Retry this job?" action="Retry" onSubmit={retry} onClose={onClose}>
      <JobFacts job={job} />
      <p>It becomes ready again, with all its attempts. Other groups do not get it a second time.</p>
    </FormDialog>
  )
}

function JobFacts({ job }: { readonly job: NamedJob }) {
  return (
    <Facts
      facts={[
        ...labelsOf(job),
        ['Job', <RecordLink key="job" topic={job.topic} at={job} />],
        ['Value', <Bytes key="value" of={job.value} whole />],
      ]}
    />
  )
}

/** The timeout of the retry request. Retrying millions of dead letters takes minutes. */
const retryMsMax = 3_600_000

export function RetryAllDialog({ queue, onClose }: QueueDialogProps) {
  const retry = async () => {
    const path = apiPath(['groups', queue, 'retry'])
    const { retried, skipped } = await post<Retried>(path, {}, { timeoutMs: retryMsMax })
    const rest =
      skipped === 0
        ? ''
        : `; skipped ${count(skipped)} that are deleted, unfinished, replaced, were delivered again by a reset, or died in an earlier topic or another cluster`
    toast(`Retried ${plural(retried, 'job')}${rest}`)
    setQuery({ after: null, job: null })
  }
  return (
    <FormDialog title={`Retry the dead jobs of ${queue}?`} action="Retry" onSubmit={retry} onClose={onClose}>
      <p>All dead jobs become ready again, with all their attempts. Other groups do not get them a second time.</p>
    </FormDialog>
  )
}

export function DiscardDialog({ queue, job, onClose }: QueueDialogProps & { readonly job: NamedJob | 'all' }) {
  const discard = async () => {
    const body =
      job === 'all'
        ? {}
        : { job: { topic: job.topic, partition: job.partition, offset: job.offset }, letter: job.letter }
    const { discarded } = await post<{ discarded: number }>(apiPath(['groups', queue, 'discard']), body, {
      timeoutMs: retryMsMax,
    })
    if (job === 'all') setQuery({ after: null, job: null })
    else if (discarded === 0) throw new Error('the job is no longer dead')
    toast(`Discarded ${plural(discarded, 'job')}`)
  }
  const title = job === 'all' ? `Discard all dead jobs of ${queue}?` : 'Discard this job?'
  return (
    <ConfirmDialog title={title} action="Discard" onSubmit={discard} onClose={onClose}>
      {job !== 'all' && <JobFacts job={job} />}
      <p>A discarded job can no longer be retried. Its letter expires with the dead-letter topic's retention.</p>
    </ConfirmDialog>
  )
}
