# Keeps which tests have passed, until a change affects them. `tests/run` reads this file, and defines `list`, `records` and `results`.
#
#   $results/files    the files of the last run, each with its mode and checksum
#   $results/passed   a line `PROGRAM TEST` or `part NAME` for each result that holds for these files

# list_files [COMMIT]: prints the files of a commit, or those of the checkout that Git does not ignore.
list_files() {
    local -x GIT_INDEX_FILE=$records/index
    git read-tree "${1:-HEAD}"
    [ $# != 0 ] || git ls-files -z --cached --others --exclude-standard | git update-index -z --add --remove --info-only --stdin
    git -c core.quotePath=false ls-files --stage
    # Another compiler counts as a change of Cargo's configuration.
    printf '%s\t.cargo/compiler\n' "$(rustc --version)"
}

# Assumes that the merge base has passed the gate, as every merged commit has.
begin_results() {
    local base
    mkdir -p "$results"
    if base=$(git merge-base HEAD "${LICTOR_BASE:-origin/HEAD}" 2>/dev/null); then
        list --filterset 'not test(/__release$/)' >"$results/passed"
        list_files "$base" >"$results/files"
    else
        : >"$results/passed"
        cp "$records/files" "$results/files"
    fi
}

# Discards the results that a change has affected. `$records/files` has the files from before the build.
update_results() {
    local line filters=()
    [ -s "$results/files" ] || begin_results
    sort "$results/files" "$records/files" | uniq -u | cut -f2 | sort -u | .ci/affected-tests >"$records/affected"

    while IFS= read -r line; do
        if [[ $line = 'part '* ]]; then echo "$line"; else filters+=(--filterset "$line"); fi
    done <"$records/affected" >"$records/outdated"
    [ ${#filters[@]} = 0 ] || list "${filters[@]}" >>"$records/outdated"

    forget_results "$records/outdated"
    cp "$records/files" "$results/files"
}

# forget_results FILE [ADDED]: removes the lines of a file from the results, to which it adds those of another.
forget_results() {
    comm -23 <(sort -u "$results/passed" "${@:2}") <(sort -u "$1") >"$results/passed.$$"
    mv "$results/passed.$$" "$results/passed"
}

# Adds the lines of `$records/ran`, except for failures, which are in `$records/unpassed`, and skips.
keep_results() {
    sed -E 's/^[^ ]* ([^ ]*): .*/\1/' "$records/skipped" | grep -Fwf - "$records/ran" >>"$records/unpassed" || true
    if cmp -s "$records/files" "$results/files"; then
        forget_results "$records/unpassed" "$records/ran"
    else
        # Another run has begun with other files.
        forget_results "$records/unpassed"
    fi
}

# Copies the lines of its input that have no result.
without_results() { grep -vxFf "$results/passed" || true; }
