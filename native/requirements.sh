# shellcheck shell=sh
# Finds the programs and libraries that are missing, and names their packages on Debian, Fedora and Arch. setup.sh and
# install.sh source this file. `need` collects the packages in $packages, and one line for each in $why.

if command -v apt-get >/dev/null 2>&1; then
  manager='apt-get install -y --no-install-recommends'
elif command -v dnf >/dev/null 2>&1; then
  manager='dnf install'
elif command -v pacman >/dev/null 2>&1; then
  manager='pacman -S --needed'
else
  manager=
fi
packages=
why=

need() { # DEBIAN_PACKAGE REASON [FEDORA_PACKAGE [ARCH_PACKAGE]]
  case $manager in
    dnf*) package=${3:-$1} ;;
    pacman*) package=${4:-${3:-$1}} ;;
    *) package=$1 ;;
  esac
  packages="$packages $package"
  why="$why
    $package: $2"
}

# Asks the compiler, which also knows /usr/local and CPATH. Without a compiler, it looks in /usr/include.
has_header() { # NAME
  if command -v "${CXX:-g++}" >/dev/null 2>&1; then
    printf '#include <%s>\n' "$1" | "${CXX:-g++}" -E -x c++ - >/dev/null 2>&1
  else
    [ -f "/usr/include/$1" ]
  fi
}

need_for_build() {
  { command -v make && command -v "${CXX:-g++}"; } >/dev/null 2>&1 ||
    need build-essential 'compiles the native modules' 'gcc-c++ make' base-devel
  command -v python3 >/dev/null 2>&1 || need python3 'runs node-gyp, which builds them' python3 python
  has_header isa-l/erasure_code.h || need libisal-dev 'erasure code and checksums (Intel ISA-L)' isa-l-devel isa-l
  has_header xxhash.h || need libxxhash-dev 'checksums (xxHash)' xxhash-devel xxhash
  has_header zstd.h || need libzstd-dev 'compression (Zstandard)' libzstd-devel zstd
  has_header openssl/evp.h || need libssl-dev 'encryption (OpenSSL)' openssl-devel openssl
}

# Prints the missing packages and the command that installs them.
explain_missing() {
  printf 'these packages are missing:%s\n' "$why"
  if [ -n "$manager" ]; then
    printf 'Run this as root, then try again:\n    %s%s\n' "$manager" "$packages"
  else
    printf "These are Debian's names. Install your system's equivalents, then try again.\n"
  fi
}
