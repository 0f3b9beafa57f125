# What .ci/run and .ci/full share: installing the tools, running a suite within its minutes, and the summary. A suite runs
# whatever became of those before it, unless the script calls `stop_if_failed`. The last lines of the output name what failed.
set -u -o pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# A contributor's machine gets system packages only on request. This reads CI before the next line sets it for the tests.
may_install=no
[ "${CI:-false}" = false ] && [ "$(id -u)" -ne 0 ] && [ "${INSTALL_PACKAGES-}" != yes ] || may_install=yes
export CI=true NO_COLOR=1 TEST_KAFKA_MESSAGES=required TEST_HISTORY=required

wanted=()
# The folder in which results are kept, if any.
results=
passed=()
failed=()
begun=()
# What suites print is kept until the end; `failures` has the names of those that failed and their files.
said=$(mktemp -d)
failures=()
trap 'for each in ${begun[@]+"${begun[@]}"}; do kill "${each%% *}" 2>/dev/null; done; rm -rf "$said"' EXIT

# All suites are wanted unless the script has named some in `wanted`.
is_wanted() {
  [ ${#wanted[@]} -eq 0 ] || [ "$1" = install ] || [[ " ${wanted[*]} " == *" $1 "* ]]
}

list_suites() {
  awk '/^(suite|begin) /{ print $2 }' ".ci/${0##*/}"
}

# Prints the seconds and the name of each suite. One that .ci/durations lacks is assumed to take half of its time limit.
list_durations() {
  awk -v script="${0##*/}" '
    NR == FNR { if ($1 == script) seconds[$2] = $3; next }
    /^(suite|begin) / { print ($2 in seconds ? seconds[$2] : $3 * 30), $2 }' .ci/durations ".ci/${0##*/}"
}

# want_part K/N: wants the Kth of N parts, so that N machines can share the script's work. The longest suite is dealt first,
# and each goes to the part with the least work so far.
want_part() {
  [[ ${1-} =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] || give_up 'a part is given as in --part 1/3'
  mapfile -t wanted < <(list_durations | LC_ALL=C sort -k1,1nr -k2 | awk -v part="${1%/*}" -v parts="${1#*/}" '{
    least = 1
    for (each = 2; each <= parts; each++) if (work[each] + 0 < work[least] + 0) least = each
    work[least] += $1
    if (least == part) print $2
  }')
  [ ${#wanted[@]} -gt 0 ] || give_up "there is no part $1"
}

# suite NAME MINUTES COMMAND...
suite() {
  local name=$1 minutes=$2 status began=$SECONDS
  shift 2
  is_wanted "$name" || return 0
  printf '\n=== %s (at most %s min): %s\n' "$name" "$minutes" "$*"
  exec 3> >(tee "$said/$name")
  timeout --kill-after=10s "${minutes}m" "$@" </dev/null >&3 2>&1 3>&-
  status=$?
  exec 3>&-
  # What a suite left running may hold its output open for ever.
  timeout 2 tail -s 0.1 --pid=$! -f /dev/null
  record "$name" "$minutes" $status "$((SECONDS - began)) s"
  return $status
}

# begin NAME MINUTES COMMAND...: starts a suite beside those that follow, to use the CPU time that they leave while they wait for
# brokers and clients. `finish` collects them.
begin() {
  local name=$1 minutes=$2
  shift 2
  is_wanted "$name" || return 0
  timeout --kill-after=10s "${minutes}m" "$@" </dev/null >"$said/$name" 2>&1 &
  begun+=("$! $name $minutes")
}

finish() {
  local each pid name minutes status began
  for each in ${begun[@]+"${begun[@]}"}; do
    read -r pid name minutes <<<"$each"
    began=$SECONDS
    printf '\n=== %s (at most %s min), beside the suites above\n' "$name" "$minutes"
    wait "$pid"
    status=$?
    cat "$said/$name"
    record "$name" "$minutes" $status "$((SECONDS - began)) s more"
  done
  begun=()
}

stop_if_failed() {
  [ ${#failed[@]} -gt 0 ] || return 0
  printf '\n=== the other suites were not run\n'
  summary
}

# record NAME MINUTES STATUS DURATION
record() {
  local name=$1 minutes=$2 status=$3 took=$4
  [ "$status" -eq 0 ] || failures+=("$name" "$said/$name")
  case $status in
    0) passed+=("$name ($took)") ;;
    124 | 137) failed+=("$name (not done within $minutes min)") ;;
    *) failed+=("$name (exit $status after $took)") ;;
  esac
  [ -n "$results" ] && mkdir -p "$results" || return 0
  local verdict=passed
  [ "$status" -eq 0 ] || { verdict=FAILED && cp "$said/$name" "$results/$name.$TEST_SEED.log"; }
  echo "$verdict in $took with seed $TEST_SEED, clock bounds ${TEST_CLOCK_BOUNDS:-on}" >>"$results/$name"
}

# show_results NAME...: ends the script. A pass does not make up for an earlier failure.
show_results() {
  local name status=0
  echo "$results"
  for name in "$@"; do
    if [ -e "$results/$name" ]; then sed "s/^/$name: /" "$results/$name"; else echo "$name: not run"; fi
    grep -qs '^passed.* on$' "$results/$name" && ! grep -q ^FAILED "$results/$name" || status=1
  done
  exit $status
}

# The Debian package of each program or header that tests need. A test skips itself without its tool, so a tool that cannot
# be installed fails the run here.
declare -A packages=(
  [chromium]=chromium [kcat]=kcat [strace]=strace [gcc]=gcc [openssl]=openssl [mkfs.ext4]=e2fsprogs [ip]=iproute2 [haproxy]=haproxy [mvn]=maven
  [javac]=default-jdk-headless
  [/usr/include/stdlib.h]=libc6-dev [/usr/include/librdkafka/rdkafka.h]=librdkafka-dev [/usr/include/jansson.h]=libjansson-dev
)

missing_packages() {
  local tool
  for tool in "${!packages[@]}"; do
    [[ $tool == /* && -e $tool ]] || command -v "$tool" >/dev/null || echo "${packages[$tool]}"
  done
}

install_packages() {
  local missing sudo=()
  mapfile -t missing < <(missing_packages)
  [ ${#missing[@]} -eq 0 ] && return 0
  [ $may_install = yes ] ||
    give_up "the tests need these Debian packages: ${missing[*]}. Install them, or set INSTALL_PACKAGES=yes to let this script use sudo"
  [ "$(id -u)" -eq 0 ] || sudo=(sudo -n)
  "${sudo[@]}" timeout 120 apt-get update -qq </dev/null
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive timeout 400 apt-get install -y -qq --no-install-recommends "${missing[@]}" </dev/null >/dev/null
  mapfile -t missing < <(missing_packages)
  [ ${#missing[@]} -eq 0 ] || give_up "these packages are missing and could not be installed: ${missing[*]}"
}

# install_with_go PACKAGE VERSION MINUTES: builds a program once for each user of the machine, unless it is on the PATH.
install_with_go() {
  local name=${1##*/}
  local folder=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/tidelog-ci/$name-$2
  export PATH="$PATH:$folder"
  command -v "$name" >/dev/null && return 0
  GOBIN=$folder timeout --kill-after=10s "$3m" go install "$1@$2" </dev/null 2>&1 | tail -n 3
  command -v "$name" >/dev/null || give_up "$name is missing and could not be built; install Go, or $name $2"
}

give_up() {
  echo "FAILED: $1"
  exit 1
}

install() {
  echo "node $(node --version), npm $(npm --version), $(nproc) cores"
  suite install 3 npm install --no-audit --no-fund || give_up 'install; nothing else can run'
  install_packages
  timeout --kill-after=10s 5m npm run kafka-messages </dev/null || give_up "Maven could not fetch Kafka's message schemas"
  # A real S3 server for the tests of object stores.
  install_with_go github.com/versity/versitygw/cmd/versitygw v1.8.0 9
}

# Ends the script: with 0 only when every suite has passed.
summary() {
  local each
  printf '\n=== %s of %s suites passed in %s s\n' "${#passed[@]}" "$((${#passed[@]} + ${#failed[@]}))" "$SECONDS"
  for each in ${passed[@]+"${passed[@]}"}; do echo "passed: $each"; done
  for each in ${failed[@]+"${failed[@]}"}; do echo "FAILED: $each"; done
  [ ${#failed[@]} -eq 0 ] && exit 0
  echo
  node_modules/.bin/node scripts/failures.ts "${failures[@]}"
  exit 1
}
