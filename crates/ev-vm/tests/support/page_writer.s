# A machine's whole firmware (the last 64 KiB below 1 MiB) for one processor. It writes a word into each of some pages, again and again,
# and reads a random place before each write. It needs no paging, so it runs wherever KVM accepts a VM at all.
# Its orders are 32-bit numbers at 0x8000: how many pages, the bytes from one to the next, and a mask for the addresses that it reads.
# It counts its rounds behind them. All its addresses begin at 16 MiB.
#   as --32 -o x.o page_writer.s && ld -m elf_i386 --oformat binary -Ttext 0 -e start -o bios.bin x.o

    .set    PAGES, 0x8000
    .set    STEP, 0x8004
    .set    READ_MASK, 0x8008
    .set    ROUNDS, 0x800c
    .set    FIRST, 16 << 20

    .code16
    .globl  start
start:
    cli
    xor     %ax, %ax
    mov     %ax, %ss
    # Some hosts' KVM, itself in a virtual machine, brings an interrupt that nobody asked for once in thousands of stops.
    mov     %ax, %es
    xor     %di, %di
    mov     $0xf0000000 + ignore, %eax
    mov     $256, %cx
    cld
    rep stosl
    # A data segment of 4 GiB keeps its length after the return to real mode.
    lgdtl   %cs:table
    mov     %cr0, %eax
    or      $1, %al
    mov     %eax, %cr0
    mov     $8, %bx
    mov     %bx, %ds
    and     $0xfe, %al
    mov     %eax, %cr0
    xor     %bx, %bx
    mov     %bx, %ds
round:
    mov     PAGES, %ecx
    mov     $FIRST, %edi
page:
    imul    $1664525, %edx, %edx
    add     $1013904223, %edx
    mov     %edx, %esi
    shr     $2, %esi
    and     READ_MASK, %esi
    mov     FIRST(%esi), %al
    mov     %edx, (%edi)
    add     STEP, %edi
    dec     %ecx
    jg      page
    incl    ROUNDS
    jmp     round

ignore:
    iret

    .align  8
segments:
    .quad   0
    .quad   0x00cf93000000ffff
table:
    .word   15
    .long   0xf0000 + segments

    .org    0xfff0
    ljmp    $0xf000, $start
    .org    0x10000
