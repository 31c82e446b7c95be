# Prints what a program can find out about its container. Each line starts with its subject.
show() { subject=$1; shift; "$@" 2>&1 | sed "s|^|$subject: |"; }
for file in /etc/hostname /etc/hosts /etc/resolv.conf; do
    show $file grep -v -e '^#' -e '^$' $file
    show $file stat -c '%F %a %u %g' $file
    touch $file 2>/dev/null && echo "$file: writable"
done
show name hostname
show name cat /proc/sys/kernel/domainname
show environment env
show user id
show directory pwd
show umask umask
show descriptors ls /proc/self/fd
# Under an init process, the PID depends on how many threads runc has started.
show status grep -E '^(Cap|SigBlk|SigIgn|Seccomp|NoNewPrivs|Cpus_allowed_list|PPid)' /proc/$$/status
show limits cat /proc/$$/limits
show oom cat /proc/$$/oom_score_adj
show file stat -c '%n %F %a %u %g' / /.[a-z]* /* /etc/* /dev/* /data/*
# The agent's files in /etc are in memory, and Docker's are on its disk. The layers of each container differ.
show mount awk '$2 ~ "^/etc/" { print $2, substr($4, 1, 2); next } { sub(/,lowerdir=.*/, "", $4); print $2, $3, $4 }' /proc/mounts
cd /sys/fs/cgroup
show cgroup grep -s . memory.max cpu.max pids.max memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us pids/pids.max
cd /proc/sys
show sysctl grep -rs . kernel/shmmax net/core/somaxconn net/ipv4/ping_group_range net/ipv4/ip_* net/ipv4/conf/all net/ipv6/conf/*/disable_ipv6
show loopback ip -o address show lo
