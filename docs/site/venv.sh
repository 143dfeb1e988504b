# shellcheck shell=sh

# use_cached_venv DIRECTORY REQUIREMENTS: puts a virtual environment into PATH, and installs it if the file has changed.
use_cached_venv() {
    wanted=$(python3 --version && cat "$2")
    if [ "$(cat "$1/installed" 2>/dev/null)" != "$wanted" ]; then
        python3 -m venv --clear --without-pip "$1"
        python3 -m pip --python "$1/bin/python" install --quiet --no-compile --disable-pip-version-check -r "$2"
        echo "$wanted" >"$1/installed"
    fi
    PATH=$1/bin:$PATH
}
