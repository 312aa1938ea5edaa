# shellcheck shell=bash
# Detects and installs the programs that tests and linters need. Other scripts source this file.

# The only list of packages. Each line has a tool, the way to install it, and its packages.
#   apt: Debian packages    rustup: components of the Rust toolchain    cargo: crates with programs    conda: conda-forge
# A crate has a version, because its newest release may need a newer compiler than ours.
# The version of java, node and python3-venv is the oldest that the tests accept. .python-version and ruff.toml repeat Python's.
# compose-2 is for the tests of that major version.
# eslint and tsc are the newest of conda-forge. npm has ESLint 10.17 and TypeScript 7, but CI cannot reach it.
tool_list='
ca-certificates apt   ca-certificates
cc             apt     gcc libc6-dev
chromium       apt     chromium
curl           apt     curl
debootstrap    apt     debootstrap
docker         apt     docker.io
docker-compose apt     docker-compose
dpkg-deb       apt     dpkg
faketime       apt     faketime
git            apt     git
haproxy        apt     haproxy
ip             apt     iproute2
iptables       apt     iptables
jq             apt     jq
kcat           apt     kcat
keepalived     apt     keepalived
libbearssl     apt     libbearssl-dev
libmbedtls     apt     libmbedtls-dev
libwolfssl     apt     libwolfssl-dev
mandoc         apt     mandoc
mkfs.ext4      apt     e2fsprogs
mosquitto      apt     mosquitto
mosquitto_sub  apt     mosquitto-clients
mvn            apt     maven
nats-server    apt     nats-server
nginx          apt     nginx libnginx-mod-stream
openssl        apt     openssl
paho_c_sub     apt     paho.mqtt.c-examples
pgbouncer      apt     pgbouncer
postgres       apt     postgresql
promtool       apt     prometheus
readelf        apt     binutils
rpmbuild       apt     rpm
shellcheck     apt     shellcheck
ss             apt     iproute2
sysctl         apt     procps
unshare        apt     util-linux
valgrind       apt     valgrind
cargo-clippy   rustup  clippy
cargo-fmt      rustup  rustfmt
cargo-deny     cargo   cargo-deny@0.22.3
cargo-nextest  cargo   cargo-nextest@0.9.155
actionlint     conda   actionlint
compose-2      conda   docker-compose=2
eslint         conda   eslint=10.1
helm           conda   kubernetes-helm
java           conda   openjdk=25
node           conda   nodejs=26
python3-venv   conda   python=3.15
sshd           conda   openssh
tsc            conda   typescript=5.9
'
readonly tool_list

scripts_folder=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly scripts_folder prebuilt=${scripts_folder%/*}/target/tools
readonly kafka_version=${KAFKA_VERSION:-4.4.0}
readonly kafka_jars=$prebuilt/kafka-$kafka_version
# shellcheck source=scripts/testing/progress.sh
. "$scripts_folder/testing/progress.sh"

# Prints the version that the list names for a tool of conda-forge.
listed_version() { packages conda "$1" | cut -d = -f 2; }

# Whether a program has the listed version of its tool, or a newer one.
is_current() { # <tool> <program>
    [[ "$("$2" --version)" =~ [0-9]+(\.[0-9]+)* ]] && printf '%s\n' "$(listed_version "$1")" "${BASH_REMATCH[0]}" | sort -V -C
}

# Prints the script of eslint or tsc, for node. The machine's own would have other findings, so it never counts.
linter_script() { # <tool>
    local modules
    modules=$prebuilt/$(packages conda "$1")/lib/node_modules
    case "$1" in
        eslint) printf '%s' "$modules/eslint/bin/eslint.js" ;;
        tsc) printf '%s' "$modules/typescript/bin/tsc" ;;
    esac
}

# Puts conda-forge's program before the machine's, if that is too old. The link has a folder of its own, because bin
# also has the programs of the package's dependencies, such as openssl.
replace_outdated() { # <tool> <program>
    local prefix
    prefix=$prebuilt/$(packages conda "$1")
    if [ ! -x "$prefix/bin/$2" ] || has "$1"; then return; fi
    mkdir -p "$prefix/alone"
    # Another script may make the link at the same time.
    ln -s "../bin/$2" "$prefix/alone/" 2>/dev/null || true
    PATH=$prefix/alone:$PATH
}

# Extends PATH with the folders of newly installed programs, and the sbin folders that ordinary users lack.
find_new_programs() {
    local folder
    for folder in "${CARGO_HOME:-$HOME/.cargo}/bin" "$prebuilt"/*/bin /usr/sbin /sbin; do
        if [ -d "$folder" ] && [[ ":$PATH:" != *":$folder:"* ]]; then PATH=$PATH:$folder; fi
    done
    replace_outdated java java
    replace_outdated node node
    replace_outdated python3-venv python3
}

has() { # <tool>
    case "$1" in
        # The step of this name in scripts/test leaves the file.
        base-images) [ ! -e "${scratch:-}/no-base-images" ] ;;
        # rustup has a program of this name even when the component is missing.
        cargo-fmt | cargo-clippy) "$1" --version ;;
        ca-certificates) [ -r /etc/ssl/certs/ca-certificates.crt ] ;;
        cgroup-v1) [ -d /sys/fs/cgroup/memory ] ;;
        chromium) command -v chromium || command -v chromium-browser || command -v google-chrome ;;
        compose-2) [ -x "$prebuilt/docker-compose=2/bin/docker-compose" ] ;;
        conda) conda_client ;;
        docker) docker version ;;
        docker-compose) docker compose version || command -v docker-compose ;;
        eslint | tsc) [ -e "$(linter_script "$1")" ] ;;
        # A program that was linked with a newer C library does not start in the containers, which have Debian 12.
        glibc-2.36) printf '%s\nglibc 2.36\n' "$(getconf GNU_LIBC_VERSION)" | sort -V -C ;;
        java | node) is_current "$1" "$1" ;;
        kafka-jars) [ -d "$kafka_jars" ] ;;
        libbearssl) [ -e /usr/include/bearssl.h ] ;;
        libmbedtls | libwolfssl) [ -e "/usr/include/${1#lib}/ssl.h" ] ;;
        # Debian keeps the server out of the PATH.
        postgres) compgen -G '/usr/lib/postgresql/*/bin/initdb' || command -v initdb ;;
        python3-venv) is_current "$1" python3 && python3 -c 'import ensurepip, venv' ;;
        root) [ "$(id -u)" = 0 ] ;;
        *) command -v "$1" ;;
    esac </dev/null >/dev/null 2>&1
}

# Prints each missing tool once.
missing() { # <tool>...
    local tool
    for tool; do has "$tool" || printf '%s\n' "$tool"; done | sort -u
}

why_missing() { # <tool>
    case "$1" in
        base-images) printf 'no image registry is reachable, and making the base images needs root and debootstrap' ;;
        cgroup-v1) printf 'the control groups are not of version 1' ;;
        conda) printf 'neither micromamba, mamba nor conda is installed' ;;
        eslint | java | node | python3-venv | tsc)
            printf '%s is missing, and installing it needs micromamba, mamba or conda' "$(packages conda "$1" | tr '=' ' ')"
            ;;
        kafka-jars) printf 'the jars of Apache Kafka are missing, and installing them needs Maven Central' ;;
        root) printf 'this user is not root' ;;
        docker) if command -v docker >/dev/null; then printf 'the docker daemon does not answer this user'; else printf 'docker is not installed'; fi ;;
        glibc-2.36) printf 'the C library is newer than that of Debian 12, so the containers cannot run the program' ;;
        *) printf '%s is not installed' "$1" ;;
    esac
}

# Prints the packages of the given tools that use this installation method.
packages() { # <way> <tool>...
    local way=$1 tool
    shift
    for tool; do
        # Only the daemon is missing.
        if [ "$tool" = docker ] && command -v docker >/dev/null; then continue; fi
        awk -v tool="$tool" -v way="$way" '$1 == tool && $2 == way {for (i = 3; i <= NF; i++) print $i}' <<<"$tool_list"
    done | sort -u
}

# --- installing -----------------------------------------------------------------------------------

# Becomes yes by the option --sudo, or by the user's answer. A sudo that needs no password is no consent.
sudo_consent=no
policy_file=/usr/sbin/policy-rc.d

# The question goes to standard error, so `scripts/test | tee log` asks, too.
has_terminal() { [ -t 0 ] && [ -t 2 ]; }

as_root() {
    if has root; then "$@"
    elif [ "$sudo_consent" != yes ]; then return 1
    elif has_terminal; then sudo "$@"
    else sudo -n "$@"; fi
}

# On a terminal, the question is still to come.
may_become_root() { has root || { has sudo && { has_terminal || as_root true 2>/dev/null; }; }; }

apt_install() { # <package>...
    local status=0
    with_progress apt-get as_root "$scripts_folder/testing/without-services" "$policy_file" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -qq -y -o Dpkg::Use-Pty=0 --no-install-recommends "$@" >/dev/null || status=$?
    # After Ctrl-C the caller must not try the next package.
    if [ "$status" -gt 128 ]; then exit "$status"; fi
    return "$status"
}

# Services of new packages would start with the next boot.
disable_services() { # <package>...
    command -v systemctl >/dev/null || return 0
    local unit
    for unit in $(dpkg -L "$@" 2>/dev/null | sed -n 's|^\(/usr\)\{0,1\}/lib/systemd/system/\([^/@]*\.service\)$|\2|p'); do
        as_root systemctl disable --quiet "$unit" || true
    done
}

install_debian_packages() { # <package>...
    local package new=()
    for package; do dpkg -s "$package" >/dev/null 2>&1 || new+=("$package"); done
    as_root apt-get update -qq || true
    # Since Debian 13, docker.io has only the daemon.
    if [[ " $* " == *' docker.io '* ]] && [ -n "$(apt-cache madison docker-cli)" ]; then set -- "$@" docker-cli; fi
    if ! apt_install "$@"; then
        # Install one by one, so that a package missing from this release does not block the others.
        for package; do apt_install "$package" || true; done
    fi
    for package in "${new[@]}"; do
        case "$package" in
            docker.io) as_root service docker start >/dev/null 2>&1 || true ;;
            *) disable_services "$package" ;;
        esac
    done
}

conda_client() { command -v micromamba || command -v mamba || command -v conda; }

install_prebuilt() { # <package of conda-forge>
    local client
    client=$(conda_client) && with_progress "$1" "$client" create -q -y -p "$prebuilt/$1" --override-channels -c conda-forge "$1"
}

# conda-forge has these programs ready to run. Its builds are older than the listed versions, but compiling takes minutes
# in each run of CI. So cargo compiles them only without a client for conda-forge.
install_crates() { # <crate@version>...
    local crate
    for crate; do install_prebuilt "${crate%@*}" || cargo install --locked "$crate" || true; done
}

# The folder gets its name only when it is complete.
install_kafka_jars() {
    with_progress 'Apache Kafka' mvn -q -B -f "$scripts_folder/../cluster-tests/kafka/pom.xml" dependency:copy-dependencies \
        "-Dkafka.version=$kafka_version" "-DoutputDirectory=$kafka_jars.part" && mv "$kafka_jars.part" "$kafka_jars"
}

# Installs as many of the tools as possible. On a terminal it lists the packages and asks first, unless it has consent.
install_tools() { # <tool>...
    local debian=() components crates forge package answer apt=apt-get
    has root || apt='sudo apt-get'
    mapfile -t debian < <(has apt-get && packages apt "$@")
    if [ "${#debian[@]}" != 0 ] && ! may_become_root; then
        printf 'Some tests need packages that only root can install. Allow sudo with --sudo, or run:\n' >&2
        printf '  %s install %s\n' "$apt" "${debian[*]}" >&2
        debian=()
    fi
    mapfile -t components < <(command -v rustup >/dev/null && packages rustup "$@")
    mapfile -t crates < <(packages cargo "$@")
    mapfile -t forge < <(conda_client >/dev/null && packages conda "$@")
    if [ "$((${#debian[@]} + ${#components[@]} + ${#crates[@]} + ${#forge[@]}))" = 0 ]; then return; fi
    {
        printf 'The tests need programs that this machine lacks:\n'
        if [ "${#debian[@]}" != 0 ]; then printf '  %s install %s\n' "$apt" "${debian[*]}"; fi
        if [ "${#components[@]}" != 0 ]; then printf '  rustup component add %s\n' "${components[*]}"; fi
        if [ "${#crates[@]}" != 0 ]; then printf '  cargo install %s\n' "${crates[*]}"; fi
        if [ "${#forge[@]}" != 0 ]; then printf '  from conda-forge: %s\n' "${forge[*]}"; fi
    } >&2
    if [ "$sudo_consent" != yes ] && has_terminal; then
        read -r -p 'Install them now? Without them, some tests are left out. [y/N] ' answer || answer=no
        if [[ "$answer" != [yY]* ]]; then return; fi
        sudo_consent=yes
    fi
    if [ "${#debian[@]}" != 0 ]; then install_debian_packages "${debian[@]}"; fi
    if [ "${#components[@]}" != 0 ]; then rustup component add "${components[@]}" || true; fi
    find_new_programs
    if [ "${#crates[@]}" != 0 ]; then install_crates "${crates[@]}"; fi
    for package in "${forge[@]}"; do install_prebuilt "$package" || true; done
    find_new_programs
}

find_new_programs
