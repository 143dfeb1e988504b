# shellcheck shell=sh disable=SC2154 # The variables are those of lib.sh.
# Private mail servers that stand in for the company's. Nothing here concerns Handfast.

PATH=$PATH:/usr/sbin
[ -x /usr/lib/dovecot/imap ] || missing dovecot 'apt-get install dovecot-imapd'
dovecot --version | grep -q '^2\.3\.' || missing 'Dovecot 2.3' 'use Debian 12; later versions have other settings'
/usr/bin/python3 -c 'import aiosmtpd' 2>/dev/null || missing aiosmtpd 'apt-get install python3-aiosmtpd'

# start_smtp Working|Hanging
start_smtp() {
    start smtp env PYTHONPATH="$example" /usr/bin/python3 -B -m aiosmtpd --nosetuid --listen "$host:21025" \
        --class "smtp_handler.$1"
}

# Starts Dovecot with the user help, whose password is MAIL_PASSWORD.
start_imap() {
    user=$(id -un) as_user=''
    mkdir imap
    if [ "$user" = root ]; then # Dovecot keeps no mail as root.
        user=nobody as_user="setpriv --reuid nobody --regid $(id -g nobody) --clear-groups"
        chmod 711 .
        chown nobody imap
    fi
    cat >dovecot.conf <<END
base_dir = $work/imap/run
state_dir = $work/imap/state
log_path = $work/imap/log
protocols = imap
listen = $host
ssl = no
disable_plaintext_auth = no
default_internal_user = $user
default_internal_group = $(id -gn "$user")
default_login_user = $user
first_valid_uid = 1
mail_home = $work/imap/home
mail_location = maildir:~/Maildir
mail_fsync = never
passdb {
    driver = static
    args = password=$MAIL_PASSWORD
}
userdb {
    driver = static
    args = uid=$user gid=$(id -g "$user")
}
service anvil {
    chroot =
}
service imap-login {
    chroot =
    inet_listener imap {
        port = 21143
    }
}
END
    chown "$user" dovecot.conf
    # shellcheck disable=SC2086 # The words of as_user are a command.
    start imap $as_user dovecot -F -c "$work/dovecot.conf"
    wait_until imap --silent --output /dev/null
}

# imap CURL_FLAG...: accesses the inbox.
imap() {
    curl --noproxy '*' --no-progress-meter --user "help:$MAIL_PASSWORD" "$@" "imap://$host:21143/INBOX"
}
