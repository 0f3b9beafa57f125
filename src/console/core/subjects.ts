/**
 * The registry of what each subject (a feature folder next to this one) adds to the console. Subjects register here
 * instead of importing each other.
 */
import type { ComponentChildren, ComponentType } from 'preact'
import type { IconName } from './icons.ts'
import type { Params } from './router.ts'

export interface Screen {
  /** A pattern such as `/topics/:name/:tab?`. The first screen that matches is shown. */
  readonly path: string
  readonly component: ComponentType<{ readonly params: Params }>
}

export interface NavItem {
  readonly label: string
  /** The first URL path segment of the screens that this navigation item leads to. Empty for the overview. */
  readonly segment: string
  readonly icon: IconName
  /** The key that opens this item's screen when it is pressed after `g`. */
  readonly key: string
  readonly order: number
}

/** A tab of a topic's page, at `/topics/<name>/<id>`. */
export interface TopicTab {
  readonly id: string
  readonly label: string
  readonly order: number
  /** `mayProduce` is null for a topic to which no client can write. */
  readonly component: ComponentType<{ readonly topic: string; readonly mayProduce: boolean | null }>
}

export interface Subject {
  readonly screens?: readonly Screen[]
  readonly nav?: readonly NavItem[]
  readonly topicTabs?: readonly TopicTab[]
  /** Wraps the whole console, and may show a login page instead. */
  readonly Gate?: ComponentType<{ readonly children: ComponentChildren }>
  /** The logged-in user's name and logout button, shown at the foot of the navigation. */
  readonly Account?: ComponentType
}

let registered: readonly Subject[] = []

export function register(subjects: readonly Subject[]): void {
  registered = subjects
}

const byOrder = (a: { order: number }, b: { order: number }) => a.order - b.order

export const screens = () => registered.flatMap(subject => subject.screens ?? [])
export const navItems = () => registered.flatMap(subject => subject.nav ?? []).sort(byOrder)
export const topicTabs = () => registered.flatMap(subject => subject.topicTabs ?? []).sort(byOrder)
export const gate = () => registered.find(subject => subject.Gate)?.Gate
export const account = () => registered.find(subject => subject.Account)?.Account
