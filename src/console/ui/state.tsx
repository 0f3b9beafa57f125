/** Components for a screen's loading, empty and error states, and for notices. */
import type { ComponentChildren } from 'preact'
import type { ApiProblem } from '../core/api.ts'
import { sentence } from '../core/format.ts'
import type { IconName } from '../core/icons.ts'
import type { Loading } from '../core/load.ts'
import type { Tone } from './badge.tsx'
import { Button } from './button.tsx'
import { Icon } from './icon.tsx'
import { Text } from './text.tsx'

export interface NoticeProps {
  readonly tone?: Tone
  readonly title?: ComponentChildren
  readonly action?: ComponentChildren
  readonly children?: ComponentChildren
}

export function Notice({ tone = 'info', title, action, children }: NoticeProps) {
  return (
    <div class={`notice tone-${tone}`} role={tone === 'bad' ? 'alert' : undefined}>
      <Icon name={tone === 'neutral' ? 'info' : tone} />
      <div class="notice-text">
        {title && <strong>{title}</strong>}
        {children && <div>{children}</div>}
      </div>
      {action}
    </div>
  )
}

export interface ProblemNoticeProps {
  readonly problem: ApiProblem | null
  readonly onRetry?: () => void
}

/** Renders nothing if `problem` is null. */
export function ProblemNotice({ problem, onRetry }: ProblemNoticeProps) {
  if (problem === null) return null
  const retry = onRetry && (
    <Button small icon="retry" onClick={onRetry}>
      Try again
    </Button>
  )
  return (
    <Notice tone="bad" title={<Text value={sentence(problem.message)} />} action={retry}>
      {problem.hint && <Text value={sentence(problem.hint)} />}
    </Notice>
  )
}

export interface EmptyProps {
  readonly icon?: IconName
  readonly title: ComponentChildren
  readonly action?: ComponentChildren
  readonly children?: ComponentChildren
}

export function Empty({ icon = 'topics', title, action, children }: EmptyProps) {
  return (
    <div class="empty">
      <span class="empty-icon">
        <Icon name={icon} />
      </span>
      <strong>{title}</strong>
      {children && <div class="muted">{children}</div>}
      {action}
    </div>
  )
}

export function Skeleton() {
  return (
    <div class="skeleton" role="status" aria-label="Loading">
      <span />
      <span />
      <span />
    </div>
  )
}

export interface LoadedProps<T> {
  readonly from: Loading<T>
  readonly children: (data: T) => ComponentChildren
}

/** Renders the data once it has loaded. Until then, renders a placeholder or the error. */
export function Loaded<T>({ from: { data, problem, reload }, children }: LoadedProps<T>) {
  if (data !== undefined) {
    return (
      <>
        {/* The frame has a banner for a node that does not respond. */}
        {problem !== null && problem.code !== 'UNREACHABLE' && (
          <Notice tone="warning" title="This may be out of date.">
            <Text value={sentence(problem.message)} />
          </Notice>
        )}
        {children(data)}
      </>
    )
  }
  if (problem === null) return <Skeleton />
  if (problem.code !== 'NOT_ALLOWED') return <ProblemNotice problem={problem} onRetry={reload} />
  return (
    <Empty icon="lock" title="You may not see this">
      <Text value={`${sentence(problem.message)} ${sentence(problem.hint)}`} />
    </Empty>
  )
}
