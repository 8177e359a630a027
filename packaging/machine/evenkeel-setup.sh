# Offers `ev setup` when root signs in to a host that is not set up.
if [ -t 0 ] && [ -t 1 ] && [ "$(id -u)" = 0 ] && [ -x /usr/bin/ev ] && [ ! -e /etc/evenkeel/evd.toml ]; then
	printf '\nThis host is in no pool yet.\n  1  Make a new pool: ev setup\n  2  Join the pool of the first host: ev setup --join\n'
	printf 'Invitations and tokens are long. By SSH, you can paste them.\nChoose 1 or 2, or press Enter for a shell: '
	read -r evenkeel_choice
	case $evenkeel_choice in
	1) ev setup ;;
	2) ev setup --join ;;
	esac
	unset evenkeel_choice
fi
