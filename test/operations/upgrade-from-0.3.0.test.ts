/** Rolling upgrades from release 0.3.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('001570d', 12)
describeUpgradeUnderLoad('001570d')
