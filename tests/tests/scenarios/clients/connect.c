/* Usage: connect NAME PORT FAMILY COUNT. Resolves the name for each connection, and prints each reply on a line. */
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    int family = atoi(argv[3]);
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    hints.ai_family = family == 4 ? AF_INET : family == 6 ? AF_INET6 : AF_UNSPEC;
    for (int left = atoi(argv[4]); left > 0; left--) {
        int error = getaddrinfo(argv[1], argv[2], &hints, &found);
        if (error) {
            fprintf(stderr, "%s\n", gai_strerror(error));
            return 1;
        }
        char reply[128];
        int stream = socket(found->ai_family, SOCK_STREAM, 0), len = -1;
        if (connect(stream, found->ai_addr, found->ai_addrlen) == 0) len = recv(stream, reply, sizeof reply, MSG_WAITALL);
        if (len < 0) {
            perror(argv[1]);
            return 1;
        }
        printf("%.*s\n", len, reply);
        close(stream);
        freeaddrinfo(found);
    }
}
