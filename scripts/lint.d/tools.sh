# shellcheck shell=bash
# Finds and installs the linters for scripts/lint. Nothing here needs root.

# pinned_version TOOL prints the version to install.
pinned_version() {
	case $1 in
	golangci-lint) echo 2.16.0 ;;
	mypy) echo 2.3.0 ;;
	oxlint) echo 1.101.0 ;;
	ruff) echo 0.16.9 ;;
	shellcheck) echo 0.11.0 ;;
	esac
}

# find_tool TOOL prints the path of a linter. It prefers one on PATH, and otherwise
# installs the pinned version below bin/tools.
find_tool() {
	local tool=$1 version prefix
	version=$(pinned_version "$tool")
	prefix=$PWD/bin/tools/$tool-$version
	if on_path "$tool" "$version"; then
		command -v "$tool"
		return
	fi
	if [ ! -e "$prefix/.installed" ]; then
		rm -rf "$prefix" # left by an interrupted installation
		install_tool "$tool" "$version" "$prefix" >&2 </dev/null || return 1
		touch "$prefix/.installed"
	fi
	echo "$prefix/bin/$tool"
}

# on_path TOOL VERSION reports whether PATH has a usable linter. golangci-lint must have the
# pinned version: it checks old code too, and each release reports different problems.
on_path() {
	command -v "$1" >/dev/null || return 1
	[ "$1" != golangci-lint ] || [[ $("$1" version 2>/dev/null) == *" $2 "* ]]
}

# install_tool TOOL VERSION PREFIX installs PREFIX/bin/TOOL, or explains what to install.
install_tool() {
	local needs
	case $1 in
	golangci-lint)
		needs=Go
		from_conda_forge "$@" || from_go_source "$@"
		;;
	oxlint)
		needs="npm and Node.js 26 or later"
		from_npm "$@"
		;;
	*)
		needs=micromamba
		from_conda_forge "$@"
		;;
	esac && return
	echo "lint: cannot install $1; put $1 $2 on PATH, or install $needs and run this again"
	return 1
}

from_conda_forge() {
	command -v micromamba >/dev/null || return 1
	echo "lint: installing $1 $2 from conda-forge into bin/tools"
	micromamba create --yes --quiet --prefix "$3" --override-channels --channel conda-forge "$1==$2"
}

from_npm() {
	command -v npm >/dev/null || return 1
	echo "lint: installing $1 $2 from npm into bin/tools"
	npm install --global --prefix "$3" --engine-strict --ignore-scripts --no-audit --no-fund --loglevel error "$1@$2"
}

from_go_source() {
	echo "lint: building $1 $2 into bin/tools, which takes a few minutes"
	GOFLAGS='' GOBIN=$3/bin go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$2"
}
